"""Finds the guards in one source file, and the value that switches each off.

| guard | switched off, it is |
| --- | --- |
| each alternative in the condition of a branch that `branches` lists | false, so the branch is not taken |
| each requirement in a condition whose `else` is listed | true, so the `else` is not taken |
| a listed `match` arm that has no condition and no value | skipped |
| elsewhere, a comparison of epochs, generations or ids | what equal ones give; an ordering is left out of its expression |
| an operand or a `filter` with a word such as `stale` | left out of its expression |
"""

import re
from collections.abc import Iterator
from dataclasses import dataclass
from enum import Enum, auto

import tree_sitter_rust
from tree_sitter import Language, Node, Parser

from branches import COMPARES_VERSIONS, KINDS, Branch, branches

# The value with which an operand, or the closure of a method, has no effect.
NEUTRAL = {"&&": True, "||": False, "filter": True, "retain": True, "all": True, "is_none_or": True, "any": False, "is_some_and": False}
EQUAL_VERSIONS_GIVE = {"==": True, "!=": False}
ORDERINGS = ("<", "<=", ">", ">=")
DIVERGES = re.compile(r"\b(return|continue|break|unreachable!|panic!)")


class Shape(Enum):
    """How a switch fits into the source."""

    EXPRESSION = auto()
    # A condition with `let` is no expression, so the switch becomes its last operand.
    LET_CHAIN = auto()
    ARM = auto()


@dataclass(frozen=True)
class Guard:
    node: Node
    shape: Shape
    off_value: bool


def parse(source: bytes) -> Node:
    return Parser(Language(tree_sitter_rust.language())).parse(source).root_node


def text(node: Node | None) -> str:
    return " ".join((node.text or b"").decode().split()) if node else ""


def walk(node: Node) -> Iterator[Node]:
    yield node
    for child in node.named_children:
        yield from walk(child)


def ancestors(node: Node) -> Iterator[Node]:
    while node.parent:
        node = node.parent
        yield node


def function_of(node: Node) -> Node | None:
    return next((outer for outer in ancestors(node) if outer.type == "function_item"), None)


def is_test(node: Node) -> bool:
    return any(text(outer.prev_named_sibling) in ("#[cfg(test)]", "#[test]") for outer in ancestors(node) if outer.type.endswith("_item"))


def find(root: Node, source: str) -> tuple[list[Guard], int]:
    """Returns the guards in their order, and the number of listed branches that no condition selects."""
    found: list[Guard] = []
    fixed = 0
    for branch in branches(source):
        body = _body(root, source, branch)
        if not is_test(body):
            guards = list(_of_branch(body, is_implicit_else=branch.text.startswith("else of")))
            fixed += not guards
            found += guards
    taken = {guard.node.id for guard in found if guard.shape is Shape.EXPRESSION}
    # Inner nodes come first, so that a comparison is preferred to the expression around it.
    for node in reversed(list(walk(root))):
        off_value = _off_value(node)
        if off_value is not None and not is_test(node) and taken.isdisjoint(other.id for other in (*walk(node), *ancestors(node))):
            found.append(Guard(node, Shape.EXPRESSION, off_value))
            taken.add(node.id)
    unique = {(guard.node.id, guard.off_value): guard for guard in found if function_of(guard.node) and not _is_planted(guard.node)}
    return sorted(unique.values(), key=lambda guard: (guard.node.start_byte, -guard.node.end_byte)), fixed


def _body(root: Node, source: str, branch: Branch) -> Node:
    """Returns the block or the arm's value at which a branch starts."""
    row, column = branch.start[0] - 1, branch.start[1] - 1
    line = source.split("\n")[row]
    column = len(line[: max(column, len(line) - len(line.lstrip()))].encode())
    node = root.named_descendant_for_point_range((row, column), (row, column + 1))
    assert node, f"line {row + 1} is in the file"
    while node.type != "block" and node.parent and node.parent.start_byte == node.start_byte:
        node = node.parent
    return node


def _of_branch(body: Node, *, is_implicit_else: bool) -> Iterator[Guard]:
    owner = body.parent
    assert owner, "a branch is inside a function"
    if owner.type == "else_clause" and owner.parent:
        yield from _requirements(owner.parent.child_by_field_name("condition"))
    elif owner.type == "if_expression":
        yield from (_requirements if is_implicit_else else _alternatives)(owner.child_by_field_name("condition"))
    elif owner.type == "let_declaration":
        yield from _filters(owner.child_by_field_name("value"))
    elif owner.type == "match_arm":
        pattern = owner.child_by_field_name("pattern")
        if condition := pattern and pattern.child_by_field_name("condition"):
            yield from _alternatives(condition)
        elif _has_no_value(owner):
            yield Guard(body, Shape.ARM, off_value=False)
    elif owner.type == "closure_expression" and (method := _method_of(owner)) and text(method.child_by_field_name("field")) == "then":
        yield from _alternatives(method.child_by_field_name("value"))


def _alternatives(condition: Node | None) -> Iterator[Guard]:
    if condition and condition.type in ("let_condition", "let_chain"):
        yield Guard(condition, Shape.LET_CHAIN, off_value=False)
    elif condition:
        yield from (Guard(operand, Shape.EXPRESSION, off_value=False) for operand in _operands(condition, "||"))


def _requirements(condition: Node | None) -> Iterator[Guard]:
    for operand in _operands(condition, "&&") if condition else ():
        if operand.type == "let_condition":
            yield from _filters(operand)
        else:
            yield Guard(operand, Shape.EXPRESSION, off_value=True)


def _filters(value: Node | None) -> Iterator[Guard]:
    for closure in walk(value) if value else ():
        method = _method_of(closure) if closure.type == "closure_expression" else None
        if method and text(method.child_by_field_name("field")) == "filter":
            yield from _requirements(closure.child_by_field_name("body"))


def _operands(node: Node, operator: str) -> Iterator[Node]:
    is_wrapper = node.type in ("parenthesized_expression", "block") and node.named_child_count == 1
    if is_wrapper or _operator(node) == operator:
        for child in node.named_children:
            if not child.type.endswith("comment"):
                yield from _operands(child, operator)
    else:
        yield node


def _operator(node: Node) -> str:
    return "&&" if node.type == "let_chain" else text(node.child_by_field_name("operator")) if node.type == "binary_expression" else ""


def _method_of(closure: Node) -> Node | None:
    """Returns `receiver.method` if the closure is an argument of that call."""
    call = closure.parent.parent if closure.parent and closure.parent.type == "arguments" else None
    method = call.child_by_field_name("function") if call else None
    return method if method and method.type == "field_expression" else None


def _has_no_value(arm: Node) -> bool:
    assert arm.parent, "an arm is inside a match"
    bodies = [text(other.child_by_field_name("value")) for other in arm.parent.named_children]
    return any(body == "{}" or (body.endswith("; }") and not DIVERGES.search(body)) for body in bodies)


def _off_value(node: Node) -> bool | None:
    operator = _operator(node)
    if operator in (*EQUAL_VERSIONS_GIVE, *ORDERINGS) and COMPARES_VERSIONS.search(text(node)):
        return EQUAL_VERSIONS_GIVE.get(operator, _neutral_value(node))
    is_operand = node.type.endswith("_expression") or node.type in ("identifier", "macro_invocation")
    if is_operand and operator not in NEUTRAL and (value := _neutral_value(node)) is not None:
        return value if re.search(KINDS["fence"], text(node), re.IGNORECASE) else None
    return None


def _neutral_value(node: Node) -> bool | None:
    outer = node.parent
    while outer and outer.type in ("parenthesized_expression", "block") and outer.named_child_count == 1:
        outer = outer.parent
    if outer and outer.type == "closure_expression" and (method := _method_of(outer)):
        return NEUTRAL.get(text(method.child_by_field_name("field")))
    return NEUTRAL.get(_operator(outer)) if outer else None


def _is_planted(node: Node) -> bool:
    """Returns whether an operand only asks for a planted bug, or counts only if one is planted."""
    planted = r"[\w.() ]*\(Planted::\w+\)"
    conjunctions = (outer for outer in ancestors(node) if _operator(outer) == "&&")
    required = (text(operand) for outer in conjunctions for operand in _operands(outer, "&&"))
    return bool(re.fullmatch(f"!?{planted}", text(node))) or any(re.fullmatch(planted, operand) for operand in required)
