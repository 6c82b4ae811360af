"""Parses Rust, and walks its syntax trees."""

from collections.abc import Iterator

import tree_sitter_rust
from tree_sitter import Language, Node, Parser


def parse(source: bytes) -> Node:
    return Parser(Language(tree_sitter_rust.language())).parse(source).root_node


def text(node: Node | None) -> str:
    return " ".join((node.text or b"").decode().split()) if node else ""


def child(node: Node, field: str) -> Node:
    found = node.child_by_field_name(field)
    assert found, f"a {node.type} has a {field}"
    return found


def parts(node: Node) -> list[Node]:
    return [part for part in node.named_children if not part.type.endswith("comment")]


def walk(node: Node) -> Iterator[Node]:
    yield node
    for part in node.named_children:
        yield from walk(part)


def ancestors(node: Node) -> Iterator[Node]:
    while node.parent:
        node = node.parent
        yield node


def name_of(function: Node) -> str:
    return text(child(function, "name"))


def operator_of(node: Node) -> str:
    return "&&" if node.type == "let_chain" else text(child(node, "operator")) if node.type == "binary_expression" else ""


def method_of(call: Node) -> str:
    function = child(call, "function") if call.type == "call_expression" else None
    return text(child(function, "field")) if function and function.type == "field_expression" else ""


def operands(node: Node, operator: str) -> Iterator[Node]:
    """Returns the operands of a chain of one operator, without their parentheses."""
    is_wrapper = node.type in ("parenthesized_expression", "block") and len(parts(node)) == 1
    if is_wrapper or operator_of(node) == operator:
        for part in parts(node):
            yield from operands(part, operator)
    else:
        yield node


def attributes_of(node: Node) -> Iterator[str]:
    while (before := node.prev_named_sibling) and before.type in ("attribute_item", "line_comment"):
        node = before
        yield text(node)
