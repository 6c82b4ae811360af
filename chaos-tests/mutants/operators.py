"""Finds the mutations of one function, each with the edits that put it behind a switch.

An edit adds no line, so the compiler's messages and a panic name the line of the source. `@` in an edit is the switch's number.
"""

import re
from collections.abc import Iterator
from dataclasses import dataclass

from tree_sitter import Node

from syntax import ancestors, attributes_of, child, method_of, operands, operator_of, parts, text

PREDICATE_TAKERS = re.compile(
    r"all|any|filter|r?find|r?position|partition(_point)?|retain(_mut)?|\w+_(and|if)|(skip|take)_while|is_none_or"
)
BOUNDARIES = {"<": "<=", "<=": "<", ">": ">=", ">=": ">"}
SIGNS = {"+": "-", "-": "+"}
NEUTRAL = {"&&": "true", "||": "false"}
EXTREMES = {"min": "max", "max": "min"}
EFFECTS = ("call_expression", "try_expression", "assignment_expression", "compound_assignment_expr")
# The compiler evaluates these, or they are no expressions.
NOT_RUN = ("const_item", "static_item", "const_block", "function_item", "attribute_item", "array_type", "type_arguments", "tuple_pattern")
DIVERGES = re.compile(r"\b(return|continue|break|unreachable!|panic!)")
ASSERTION = re.compile(r"[\w.]*\bassert_\w+\(")
PLANTED = r"[\w.() ]*\((crate::planted::)?Planted::\w+\)"


@dataclass(frozen=True)
class Mutation:
    node: Node
    description: str
    before: str = ""
    after: str = ""
    # A token of the node, and the text that takes its place.
    replaced: tuple[Node, str] | None = None


def mutations(function: Node) -> Iterator[Mutation]:
    """Returns the mutations of outer nodes first."""
    body = function.child_by_field_name("body")
    for node in _reachable(body) if body else ():
        yield from _deletions(node)
        yield from _conditions(node)
        yield from _replacements(node)


def _reachable(node: Node) -> Iterator[Node]:
    """Walks the code that decides something in production: not that of tests, assertions or planted bugs."""
    is_planted = operator_of(node) in ("&&", "") and any(re.fullmatch(PLANTED, text(it)) for it in operands(node, "&&"))
    is_assertion = node.type == "expression_statement" and ASSERTION.match(text(node))
    if is_planted or is_assertion or node.type in NOT_RUN or "#[cfg(test)]" in attributes_of(node):
        return
    yield node

    skipped = node.child_by_field_name("length")
    if node.type == "match_pattern":
        skipped = node.children[0]
    elif node.type == "if_expression":
        condition = child(node, "condition")
        if any(re.fullmatch(PLANTED, text(operand)) for operand in operands(condition, "&&")):
            skipped = child(node, "consequence")
        elif any(re.fullmatch(f"!{PLANTED}", text(operand)) for operand in operands(condition, "||")):
            skipped = node.child_by_field_name("alternative")
    elif node.type in ("let_condition", "let_declaration"):
        skipped = child(node, "pattern")
    for part in parts(node):
        if part != skipped:
            yield from _reachable(part)


def _deletions(node: Node) -> Iterator[Mutation]:
    owner = node.parent
    is_statement = node.type == "expression_statement" and parts(node)[0].type in EFFECTS
    is_arm = owner and owner.type == "match_arm" and node.type in EFFECTS and _has_no_value(owner)
    if is_statement or is_arm:
        yield Mutation(node, f"delete {text(node)}", "if !crate::switch::is_on(@) { ", " }")


def _has_no_value(arm: Node) -> bool:
    assert arm.parent, "an arm is inside a match"
    bodies = [text(child(other, "value")) for other in parts(arm.parent) if other.type == "match_arm"]
    return any(body == "{}" or (body.endswith("; }") and not DIVERGES.search(body)) for body in bodies)


def _conditions(node: Node) -> Iterator[Mutation]:
    """Makes a whole condition true and false, and leaves out each of its operands."""
    outer = next(it for it in ancestors(node) if it.type != "parenthesized_expression")
    if node.type == "parenthesized_expression" or re.fullmatch(f"!?{PLANTED}", text(node)):
        return

    if node.type in ("let_condition", "let_chain"):
        # It binds names, so it cannot be made true, and it is no expression.
        if outer.type != "let_chain":
            yield Mutation(node, f"false for {text(node)}", after=" && crate::switch::choose(@, false, true)")
        return

    values: tuple[str, ...] = ()
    if operator_of(outer) in NEUTRAL:
        values = () if operator_of(node) == operator_of(outer) else (NEUTRAL[operator_of(outer)],)
    elif node.type == "boolean_literal":
        values = ("false",) if text(node) == "true" else ("true",)
    elif _is_condition(node, outer):
        values = ("true", "false")
    for value in values:
        yield Mutation(node, f"{value} for {text(node)}", f"crate::switch::choose(@, {value}, ", ")")


def _is_condition(node: Node, outer: Node) -> bool:
    if operator_of(node) in (*NEUTRAL, *BOUNDARIES, "==", "!="):
        return True
    if outer.type in ("if_expression", "while_expression", "match_pattern"):
        return node == outer.child_by_field_name("condition")
    if outer.type == "match_expression":
        return node == child(outer, "value") and bool(re.match(r"\{ (true|false) =>", text(child(outer, "body"))))
    if outer.type == "field_expression":
        return node.type != "field_identifier" and text(child(outer, "field")) in ("then", "then_some")

    # The value of a closure that is a predicate.
    if outer.type == "block" and node == parts(outer)[-1] and node.type != "expression_statement" and outer.parent:
        node, outer = outer, outer.parent
    elif node.type == "block":
        return False
    call = outer.parent.parent if outer.type == "closure_expression" and outer.parent else None
    return bool(call and node == child(outer, "body") and PREDICATE_TAKERS.fullmatch(method_of(call)))


def _replacements(node: Node) -> Iterator[Mutation]:
    operator, method = operator_of(node), method_of(node)
    if operator in BOUNDARIES:
        other = BOUNDARIES[operator]
        after = f")) {{ (l, r) => crate::switch::choose(@, *l {other} *r, *l {operator} *r) }})"
        yield Mutation(node, f"{other} in {text(node)}", "(match (&(", after, (child(node, "operator"), "), &("))
    elif operator in SIGNS and text(child(node, "right")) == "1":
        replaced = (child(node, "right"), "(if crate::switch::is_on(@) { 0 } else { 1 })")
        yield Mutation(node, f"0 for the last 1 in {text(node)}", replaced=replaced)
    elif operator in SIGNS:
        other = SIGNS[operator]
        after = f") {{ (l, r) => if crate::switch::is_on(@) {{ l {other} r }} else {{ l {operator} r }} }})"
        yield Mutation(node, f"{other} in {text(node)}", "(match (", after, (child(node, "operator"), ","))
    elif method in EXTREMES and len(parts(child(node, "arguments"))) == 1:
        replaced = (child(child(node, "function"), "field"), f"switched_{method}::<@>")
        yield Mutation(node, f"{EXTREMES[method]} in {text(node)}", replaced=replaced)
