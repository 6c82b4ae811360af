//! The core's top-level modules form no import cycle. Unit tests may import anything.

use std::collections::{BTreeMap, BTreeSet};

use crate::sources::rust_sources;

/// For each module, the modules that it imports, each with one file that does so.
type Graph = BTreeMap<String, BTreeMap<String, String>>;

#[test]
fn top_level_modules_form_no_cycle() {
    let mut graph = Graph::new();
    for source in
        rust_sources().filter(|source| !source.is_test() && !source.name.contains("_tests"))
    {
        let Some(path) = source.core_path() else {
            continue;
        };
        let parts: Vec<&str> = path
            .trim_end_matches(".rs")
            .trim_end_matches("/mod")
            .split('/')
            .collect();
        let lines = source.code().map(|(_, line)| line);
        let code: String = lines
            .take_while(|line| *line != "mod tests {")
            .flat_map(|line| [line, " "])
            .collect();
        let code = code.replace(&"super::".repeat(parts.len()), "crate::");
        for import in imports(&code)
            .into_iter()
            .filter(|import| *import != parts[0])
        {
            let edges = graph.entry(parts[0].to_owned()).or_default();
            edges.insert(import.to_owned(), source.name.clone());
        }
    }
    assert!(
        graph["broker"].contains_key("frontend"),
        "imports were not found"
    );
    let cycles = cyclic_part(graph);
    assert!(
        cycles.is_empty(),
        "import cycle; move the shared type to a lower module: {cycles:#?}"
    );
}

#[test]
fn imports_are_found_in_paths_and_nested_groups() {
    let code = "use crate::{a::{x, y}, b, c::z,}; fn f(_: crate::d::T, e: u8) {}";
    assert_eq!(imports(code), BTreeSet::from(["a", "b", "c", "d"]));
}

#[test]
fn indirect_cycle_is_found() {
    let mut graph = Graph::new();
    for (from, to) in [
        ("top", "a"),
        ("a", "b"),
        ("b", "c"),
        ("c", "a"),
        ("c", "leaf"),
    ] {
        graph
            .entry(from.into())
            .or_default()
            .insert(to.into(), String::new());
    }
    assert!(cyclic_part(graph).keys().eq(["a", "b", "c"]));
}

/// Returns the first segment of every path that starts with `crate::`.
fn imports(code: &str) -> BTreeSet<&str> {
    let mut starts = Vec::new();
    for rest in code.split("crate::").skip(1) {
        starts.push(rest);
        let mut depth = 0;
        for (at, c) in rest.char_indices() {
            depth += i32::from(c == '{') - i32::from(c == '}');
            match (depth, c) {
                (..=0, _) => break,
                (1, '{' | ',') => starts.push(rest[at + 1..].trim_start()),
                _ => {}
            }
        }
    }
    starts
        .into_iter()
        .filter_map(|path| {
            path.split(|c: char| !c.is_alphanumeric() && c != '_')
                .next()
        })
        .filter(|name| !name.is_empty())
        .collect()
}

/// Removes modules without imports or without importers until only cycles remain.
fn cyclic_part(mut graph: Graph) -> Graph {
    loop {
        let before = graph.clone();
        graph.retain(|module, edges| {
            edges.retain(|import, _| before.contains_key(import));
            !edges.is_empty() && before.values().any(|edges| edges.contains_key(module))
        });
        if graph == before {
            return graph;
        }
    }
}
