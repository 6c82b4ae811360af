// Times are nanoseconds since the start of the run. Text from the run enters the page only as text nodes.

/**
 * @typedef {{at: number, step: number, kind: string, actor: string, text: string, nodes: number[],
 *   partition: string | null, group: string | null, until: number | null, causal: boolean}} Entry
 * @typedef {[at: number, role: string, epoch: number, start: number, end: number, flushed: number, watermark: number]} Sample
 * @typedef {{name: string, alias: string, isr: {at: number, members: number[]}[], replicas: Record<string, Sample[]>}} Partition
 * @typedef {{checker: string, at: number, guarantee: string, observed: string, partition: string | null, offset: number | null}} Failure
 * @typedef {{scenario: string, replay: string, end: number, failure: Failure | null, brokers: string[],
 *   partitions: Partition[], entries: Entry[]}} Run
 * @typedef {{at: number, label: string, style: string}} State
 */

const KINDS = ["fault", "record", "leader", "isr", "log", "process", "group", "transaction", "phase", "detail"];
const METADATA = "__cluster_metadata-0";
const [GUTTER, ROW, PLOT, CHARACTER] = [104, 16, 40, 6.2];
const [END, WATERMARK] = /** @type {const} */ ([4, 6]);
const MAX_ROWS = 1000;

/** @param {string} id */
const element = (id) => /** @type {HTMLElement} */ (document.getElementById(id));
/** @param {string} id */
const input = (id) => /** @type {HTMLInputElement} */ (element(id));
/** @param {number} time */
const seconds = (time, digits = 6) => `${(Math.floor(time / 1e3) / 1e6).toFixed(digits)}s`;

/** @type {Run} */
const run = JSON.parse(element("data").textContent ?? "");
const indexes = new Map(run.entries.map((entry, index) => [entry, index]));
const chart = element("chart");
const limit = Math.max(run.end * 1.02, 1e4);
const view = { from: 0, to: limit, width: 0, selected: -1 };

/** @param {number} time */
const x = (time) => GUTTER + Math.max(0, Math.min(1, (time - view.from) / (view.to - view.from))) * (view.width - GUTTER);
/** @param {MouseEvent} event */
const timeAt = (event) =>
  view.from + ((event.clientX - chart.getBoundingClientRect().left - GUTTER) / (view.width - GUTTER)) * (view.to - view.from);
/** @param {number} from */
const inView = (from, to = from) => from <= view.to && to >= view.from;
/** @returns {Partition} */
const partition = (name = input("partition").value) =>
  run.partitions.find((each) => each.name === name) ?? { name, alias: name, isr: [], replicas: {} };
/** @param {Entry} entry */
const styleOf = (entry) => (entry.kind === "record" && entry.text.startsWith("LOST") ? "record lost" : entry.kind);
/** @param {Entry} entry */
const describe = (entry) => [entry.actor, entry.partition, entry.text].filter(Boolean).join(" ");

/**
 * Appends an element in its parent's namespace.
 * @param {Element} parent
 * @param {string} tag
 * @param {Record<string, string | number>} attributes
 */
function add(parent, tag, attributes = {}, text = "") {
  const child = document.createElementNS(parent.namespaceURI, tag);
  for (const [name, value] of Object.entries(attributes)) child.setAttribute(name, String(value));
  child.textContent = text;
  return parent.appendChild(child);
}

/** @param {string} text @param {number} width */
function fit(text, width) {
  const room = Math.floor(width / CHARACTER);
  if (text.length <= room) return text;
  return room < 4 ? "" : `${text.slice(0, room - 1)}…`;
}

/** @param {number} y @param {State} state @param {number} until */
function drawBand(y, { at, label, style }, until, room = x(until) - x(at)) {
  const band = add(chart, "g", { class: `band ${style}`, "data-tip": `${seconds(at)} ${label}` });
  add(band, "rect", { x: x(at), y, width: Math.max(3, x(until) - x(at)), height: ROW - 2, rx: 2 });
  add(band, "text", { x: x(at) + 5, y: y + 11 }, fit(label, room - 6));
  return band;
}

/** Draws consecutive states and returns the y below them. @param {number} y @param {State[]} states */
function drawStates(y, states) {
  const changes = states.filter((state, index) => state.label !== states[index - 1]?.label);
  changes.forEach((state, index) => {
    const until = changes[index + 1]?.at ?? limit;
    if (inView(state.at, until)) drawBand(y, state, until);
  });
  return y + ROW;
}

/** Stacks overlapping faults and returns the y below them. @param {number} y @param {Entry[]} faults */
function drawFaults(y, faults) {
  /** @param {Entry} fault */
  const end = (fault) => fault.until ?? fault.at;
  /** @type {Entry[][]} */
  const rows = [];
  for (const fault of faults) {
    const row = rows.find((row) => x(end(row[row.length - 1])) + 4 < x(fault.at));
    if (row) row.push(fault);
    else rows.push([fault]);
  }
  rows.forEach((row, level) => row.forEach((fault, index) => {
    const state = { at: fault.at, label: fault.text, style: fault.causal ? "fault" : "fault unrelated" };
    const room = x(row[index + 1]?.at ?? limit) - x(fault.at);
    drawBand(y + level * ROW, state, end(fault), room).setAttribute("data-entry", String(indexes.get(fault)));
  }));
  return y + rows.length * ROW;
}

/** @param {number} y @param {Entry[]} entries */
function drawMarks(y, entries) {
  for (const entry of entries) {
    const r = entry.kind === "record" ? 5 : 3;
    add(chart, "circle", { cx: x(entry.at), cy: y, r, class: styleOf(entry), "data-entry": String(indexes.get(entry)) });
  }
}

/** Returns the samples in view, starting with the one in force at its left edge. @param {Sample[]} samples */
const visible = (samples) => samples.filter(([at], index) => inView(at, samples[index + 1]?.[0] ?? limit));

/** Returns the offset scale that all replicas share. */
function offsetRange() {
  const samples = Object.values(partition().replicas).flatMap(visible);
  const low = samples.reduce((low, sample) => Math.min(low, sample[WATERMARK], sample[END]), Infinity);
  return [low, samples.reduce((high, sample) => Math.max(high, sample[WATERMARK], sample[END]), low + 1)];
}

/** @param {number} top @param {Sample[]} samples @param {number[]} range */
function drawOffsets(top, samples, [low, high]) {
  /** @param {number} offset */
  const y = (offset) => top + PLOT - 3 - ((offset - low) / (high - low)) * (PLOT - 6);
  for (const [field, style] of /** @type {const} */ ([[END, "end"], [WATERMARK, "watermark"]])) {
    const steps = samples.map((sample) => `H${x(sample[0]).toFixed(1)}V${y(sample[field]).toFixed(1)}`);
    add(chart, "path", { class: style, d: `M${x(samples[0][0])},${y(samples[0][field])}${steps.join("")}H${x(limit)}` });
  }
  for (const offset of [low, high]) {
    add(chart, "text", { x: GUTTER - 6, y: y(offset) + 4, class: "end", "text-anchor": "end" }, String(offset));
  }
  const offset = run.failure?.partition === partition().name ? run.failure.offset : null;
  if (offset !== null && offset >= low && offset <= high) {
    add(chart, "line", { class: "offset", x1: GUTTER, x2: view.width, y1: y(offset), y2: y(offset) });
  }
  return top + PLOT;
}

/** @param {number} y @param {number} node @param {Entry[]} entries @param {number[]} range */
function drawBroker(y, node, entries, range) {
  const own = entries.filter((entry) => entry.nodes.includes(node));
  const samples = visible(partition().replicas[node] ?? []);
  y = drawFaults(y, own.filter((entry) => entry.kind === "fault"));
  if (samples.length > 0) {
    y = drawStates(y, samples.map(([at, role, epoch]) => ({ at, style: role, label: role === "down" ? "log closed" : `${role}, epoch ${epoch}` })));
    y = drawOffsets(y, samples, range);
  }
  drawMarks(y + 5, own.filter((entry) => !["fault", "record", "detail"].includes(entry.kind)));
  drawMarks(y + 5, own.filter((entry) => entry.kind === "record"));
  return y + 11;
}

/** @param {number} y @param {Entry[]} entries */
function drawRecord(y, entries) {
  drawMarks(y + 7, entries);
  // Labels go right of their mark. The last one goes left if there is more room.
  entries.forEach((entry, index) => {
    const [at, next] = [x(entry.at), entries[index + 1]];
    const left = (at - x(entries[index - 1]?.at ?? 0)) / 2;
    const right = (x(next?.at ?? limit) - at) / (index === entries.length - 2 ? 2 : 1);
    const flips = !next && left > right;
    const attributes = { x: at + (flips ? -9 : 9), y: y + 11, class: styleOf(entry), "text-anchor": flips ? "end" : "start" };
    add(chart, "text", attributes, fit(entry.text.replace(/write \d+:? /, ""), (flips ? left : right) - 16));
  });
  return y + ROW;
}

/** @returns {State[]} */
function quorumLeaders() {
  const elections = Object.entries(partition(METADATA).replicas).flatMap(([node, samples]) =>
    samples
      .filter(([, role, epoch], index) => role === "leader" && (samples[index - 1]?.[1] !== role || samples[index - 1][2] !== epoch))
      .map(([at, , epoch]) => ({ at, label: `broker ${run.brokers[Number(node)]}, epoch ${epoch}`, style: "leader" })));
  return elections.sort((a, b) => a.at - b.at);
}

/** @param {string} group @returns {State[]} */
function rebalances(group) {
  return run.entries
    .filter((entry) => entry.group === group)
    .map(({ at, text }) => ({ at, label: text.replace(`group ${group}: `, ""), style: text.endsWith(" members") ? "group" : "shrunk" }));
}

/** @param {number} height */
function drawAxis(height) {
  /** @param {number} at @param {string} style */
  const rule = (at, style) => inView(at) && add(chart, "line", { class: style, x1: x(at), x2: x(at), y1: 14, y2: height });
  const least = ((view.to - view.from) * 90) / (view.width - GUTTER);
  const power = 10 ** Math.floor(Math.log10(least));
  const step = power * ([1, 2, 5].find((factor) => factor * power >= least) ?? 10);
  const digits = Math.max(0, 9 - Math.floor(Math.log10(step)));
  for (let at = Math.ceil(view.from / step) * step; x(at) < view.width - 24; at += step) {
    add(chart, "line", { class: "end", x1: x(at), x2: x(at), y1: 13, y2: 18 });
    add(chart, "text", { x: x(at), y: 10, class: "end", "text-anchor": "middle" }, seconds(at, digits));
  }
  for (const entry of run.entries) if (entry.kind === "phase") rule(entry.at, "phase");
  if (run.failure) rule(run.failure.at, "failure");
  if (view.selected >= 0) rule(run.entries[view.selected].at, "cursor");
}

/** @param {Entry[]} entries */
function drawChart(entries) {
  view.width = Math.max(chart.clientWidth, 2 * GUTTER);
  chart.replaceChildren();
  let top = 18;
  /** @param {string} name @param {(y: number) => number} draw */
  const lane = (name, draw, attributes = {}) => {
    const background = add(chart, "rect", { class: "lane", y: top, width: view.width, ...attributes });
    add(chart, "text", { class: "name", x: 4, y: top + 14 }, fit(name, GUTTER - 14));
    const bottom = Math.max(draw(top + 3), top + 3 + ROW) + 1;
    background.setAttribute("height", String(bottom - top));
    top = bottom + 3;
  };
  const record = entries.filter((entry) => entry.kind === "record");
  if (record.length > 0) lane("record", (y) => drawRecord(y, record));
  const range = offsetRange();
  run.brokers.forEach((id, node) => {
    if (["", String(node)].includes(input("broker").value)) {
      lane(`broker ${id}`, (y) => drawBroker(y, node, entries, range), { "data-node": node });
    }
  });
  const { isr } = partition();
  // After a reassignment, more brokers have held the partition than it has replicas.
  const full = isr[0]?.members.length ?? 0;
  const sets = isr.map(({ at, members }) => ({ at, label: `[${members}]`, style: members.length < full ? "shrunk" : "isr" }));
  if (sets.length > 0) lane("ISR", (y) => drawStates(y, sets));
  lane("controller", (y) => drawStates(y, quorumLeaders()));
  for (const group of new Set(run.entries.map((entry) => entry.group))) {
    if (group !== null) lane(`group ${group}`, (y) => drawStates(y, rebalances(group)));
  }
  const others = entries.filter((entry) => entry.kind === "fault" && entry.nodes.length === 0);
  if (others.length > 0) lane("other faults", (y) => drawFaults(y, others));
  drawAxis(top);
  add(chart, "rect", { id: "brush", height: top });
  chart.setAttribute("height", String(top));
}

/** @param {Entry[]} entries */
function drawTable(entries) {
  element("events").replaceChildren();
  for (const entry of entries.slice(-MAX_ROWS)) {
    const index = indexes.get(entry) ?? -1;
    const style = styleOf(entry) + (index === view.selected ? " selected" : "");
    const row = add(element("events"), "tr", { class: style, "data-entry": index, title: `event ${entry.step}` });
    for (const text of [seconds(entry.at), entry.kind, entry.actor, entry.partition ?? "", entry.text]) add(row, "td", {}, text);
  }
  element("count").textContent = `${entries.length > MAX_ROWS ? `last ${MAX_ROWS} of ` : ""}${entries.length} events`;
}

function render() {
  const { name, alias } = partition();
  const [search, broker, onlyCausal] = [input("search").value.toLowerCase(), input("broker").value, input("causal").checked];
  const kinds = KINDS.filter((kind) => input(`kind-${kind}`).checked);
  const entries = run.entries.filter((entry) =>
    inView(entry.at, entry.until ?? entry.at) &&
    kinds.includes(entry.kind) &&
    (onlyCausal ? entry.causal : ["fault", "group"].includes(entry.kind) || [null, name, alias, METADATA].includes(entry.partition)) &&
    (broker === "" || entry.nodes.includes(Number(broker))) &&
    describe(entry).toLowerCase().includes(search));
  element("range").textContent = `${seconds(view.from, 3)} – ${seconds(view.to, 3)}`;
  drawChart(entries);
  drawTable(entries);
}

/** @param {number} from @param {number} to */
function show(from, to) {
  const span = Math.min(limit, Math.max(1e4, to - from));
  view.from = Math.max(0, Math.min(from, limit - span));
  view.to = view.from + span;
  render();
}

/** Zooms around the pointer, else the selected event or the failure if in view. @param {number} factor @param {number} [pointer] */
function zoom(factor, pointer) {
  const anchors = [pointer, run.entries[view.selected]?.at, run.failure?.at];
  const at = anchors.find((at) => at !== undefined && inView(at)) ?? (view.from + view.to) / 2;
  show(at - (at - view.from) * factor, at + (view.to - at) * factor);
}

/** @param {Event} event @param {string} name */
const dataOf = (event, name) => /** @type {Element} */ (event.target).closest(`[data-${name}]`)?.getAttribute(`data-${name}`);

/** @param {MouseEvent} event */
function tipAt(event) {
  const entry = run.entries[Number(dataOf(event, "entry"))];
  if (entry) return `${seconds(entry.at)} ${describe(entry)}`;
  const time = timeAt(event);
  const sample = partition().replicas[dataOf(event, "node") ?? ""]?.findLast(([at]) => at <= time);
  if (!sample) return dataOf(event, "tip") ?? "";
  const [, role, epoch, start, end, flushed, watermark] = sample;
  return `${seconds(time)} ${role}, epoch ${epoch}\nlog ${start}..${end}, fsynced ${flushed}, high watermark ${watermark}`;
}

/** @param {Event} event */
function select(event) {
  view.selected = Number(dataOf(event, "entry") ?? -1);
  render();
  document.querySelector("tr.selected")?.scrollIntoView({ block: "nearest" });
}

function listenToChart() {
  const tooltip = element("tooltip");
  /** @type {number | null} */
  let dragStart = null;
  chart.onpointerdown = (event) => { dragStart = event.button === 0 ? timeAt(event) : null; };
  chart.onpointerleave = () => { tooltip.hidden = true; };
  chart.onpointermove = (event) => {
    tooltip.textContent = tipAt(event);
    tooltip.hidden = tooltip.textContent === "";
    tooltip.style.left = "0";
    tooltip.style.left = `${Math.min(event.clientX + 12, innerWidth - tooltip.offsetWidth - 24)}px`;
    tooltip.style.top = `${event.clientY + 16}px`;
    if (dragStart === null) return;
    element("brush").setAttribute("x", String(x(Math.min(dragStart, timeAt(event)))));
    element("brush").setAttribute("width", String(Math.abs(x(dragStart) - x(timeAt(event)))));
  };
  window.onpointerup = (event) => {
    if (dragStart === null) return;
    const [from, to] = [dragStart, timeAt(event)].sort((a, b) => a - b);
    dragStart = null;
    if (x(to) - x(from) > 4) show(from, to);
    else select(event);
  };
  chart.onwheel = (event) => {
    if (!event.ctrlKey) return;
    event.preventDefault();
    zoom(event.deltaY > 0 ? 1.25 : 0.8, timeAt(event));
  };
  chart.onkeydown = (event) => {
    const by = (({ ArrowLeft: -1, ArrowRight: 1 }[event.key] ?? 0) * (view.to - view.from)) / 4;
    if (by !== 0) show(view.from + by, view.to + by);
  };
}

function start() {
  const { failure } = run;
  document.title = element("verdict").textContent = failure ? `FAILED ${failure.checker} at ${seconds(failure.at)}` : "PASSED";
  element("verdict").classList.toggle("failed", failure !== null);
  const summary = { Guarantee: failure?.guarantee, Observed: failure?.observed, Scenario: run.scenario, Replay: run.replay };
  for (const [name, text] of Object.entries(summary).filter(([, text]) => text)) {
    add(element("summary"), "dt", {}, name);
    add(element("summary"), "dd", {}, text);
  }
  for (const { name } of run.partitions) add(element("partition"), "option", {}, name);
  input("partition").value = failure?.partition ?? run.partitions[1]?.name ?? METADATA;
  run.brokers.forEach((id, node) => add(element("broker"), "option", { value: node }, `broker ${id}`));
  for (const kind of KINDS) {
    const label = add(element("kinds"), "label", { class: kind });
    add(label, "input", { type: "checkbox", id: `kind-${kind}` }).after(kind);
    input(`kind-${kind}`).checked = kind !== "detail";
  }
  input("causal").checked = failure !== null;
  input("causal").disabled = input("zoom-failure").disabled = failure === null;
  // These ask for events that the failure's selection does not contain.
  element("partition").oninput = element("kind-detail").oninput = () => { input("causal").checked = false; };
  document.oninput = window.onresize = render;
  element("events").onclick = select;
  element("zoom-in").onclick = () => zoom(0.5);
  element("zoom-out").onclick = () => zoom(2);
  element("zoom-all").onclick = () => show(0, limit);
  element("zoom-failure").onclick = () => failure && show(failure.at - 2e9, failure.at + 1e8);
  listenToChart();
  const first = run.entries.find((entry) => entry.causal)?.at ?? 0;
  const margin = (run.end - first) / 50;
  show(first - margin, run.end + margin);
  if (failure) element("list").scrollTop = element("list").scrollHeight;
}

start();
