//! `kafka-consumer-groups`.

use super::{Flags, Tool, ToolError, target::Target, usage};

pub(super) const TOOL: Tool = Tool {
    name: "kafka-consumer-groups",
    operands: "",
    flags: "bootstrap-server= command-config= list describe delete reset-offsets group= all-groups members topic= all-topics \
            to-earliest to-latest to-offset= shift-by= execute dry-run",
    run,
};

fn run(mut flags: Flags) -> Result<(), ToolError> {
    let action = flags.action(&["list", "describe", "delete", "reset-offsets"])?;
    let mut words = flags.forward(&["group"]);
    if action == "describe" && flags.has("all-groups") != words.is_empty() {
        return Err(usage("give either --group or --all-groups"));
    }
    words.extend(flags.forward(&["members", "topic", "all-topics", "execute", "dry-run"]));
    words.extend(flags.forward(&["to-earliest", "to-latest", "to-offset", "shift-by"]));
    Target::new(flags)?.run(&format!("group {action}"), &words)
}
