// Three processes, configured by KAFKA_* variables, as Prometheus, a browser, the logs and the CLI show them.
// The tests share the cluster and run in order. Run them with `.ci/long observability`.

const assert = require("node:assert/strict");
const { spawn, spawnSync } = require("node:child_process");
const { once } = require("node:events");
const { mkdirSync, openSync, readFileSync, rmSync, writeFileSync } = require("node:fs");
const { createServer } = require("node:net");
const { join } = require("node:path");
const { before, test } = require("node:test");
const { setTimeout: sleep } = require("node:timers/promises");
const { chromium } = require("playwright-core");

const { CHROMIUM, OUT, PROMETHEUS, SEEDLOG_BIN } = process.env;
const RUN = join(OUT, "run");
const MARKUP = `</td><b id="injected">&amp;"\\\n`;
const LOGIN = { Authorization: `Basic ${btoa("prometheus:hunter2")}` };
const nodes = [1, 2, 3].map((id) => ({ id }));
const children = [];
let browser;
let prometheus;

async function freeAddresses(count) {
  const servers = Array.from({ length: count }, () => createServer().listen(0, "127.0.0.1"));
  await Promise.all(servers.map((server) => once(server, "listening")));
  const addresses = servers.map((server) => `127.0.0.1:${server.address().port}`);
  await Promise.all(servers.map((server) => once(server.close(), "close")));
  return addresses;
}

function launch(name, program, args, env = {}) {
  const child = spawn(program, args, { env, cwd: RUN, stdio: ["ignore", "ignore", openSync(join(RUN, `${name}.log`), "a")] });
  child.unref();
  children.push(child);
  return child;
}
process.on("exit", () => children.forEach((child) => child.kill("SIGKILL")));

function start(node) {
  const env = {
    KAFKA_NODE_ID: node.id,
    KAFKA_PROCESS_ROLES: "broker,controller",
    KAFKA_LISTENERS: `PLAINTEXT://${node.kafka},INTERNAL://${node.internal},CONTROLLER://${node.controller}`,
    KAFKA_LISTENER_SECURITY_PROTOCOL_MAP: "PLAINTEXT:PLAINTEXT,INTERNAL:SASL_PLAINTEXT,CONTROLLER:PLAINTEXT",
    KAFKA_INTER_BROKER_LISTENER_NAME: "INTERNAL",
    // Lag queries must log in as the broker.
    KAFKA_SASL_ENABLED_MECHANISMS: "PLAIN",
    KAFKA_SASL_MECHANISM_INTER_BROKER_PROTOCOL: "PLAIN",
    KAFKA_LISTENER_NAME_INTERNAL_PLAIN_SASL_JAAS_CONFIG:
      `org.apache.kafka.common.security.plain.PlainLoginModule required username="node" password="hunter2" user_node="hunter2" user_prometheus="hunter2";`,
    KAFKA_AUTHORIZER_CLASS_NAME: "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    KAFKA_SUPER_USERS: "User:node;User:ANONYMOUS",
    KAFKA_CONTROLLER_LISTENER_NAMES: "CONTROLLER",
    KAFKA_CONTROLLER_QUORUM_VOTERS: nodes.map(({ id, controller }) => `${id}@${controller}`).join(),
    KAFKA_LOG_DIRS: `data-${node.id}`,
    KAFKA_BROKER_RACK: `<i>${node.id}`,
    KAFKA_OFFSETS_TOPIC_NUM_PARTITIONS: 3,
    KAFKA_GROUP_INITIAL_REBALANCE_DELAY_MS: 0,
    KAFKA_SEEDLOG_HTTP_LISTENER: node.http,
  };
  assert.equal(spawnSync(SEEDLOG_BIN, ["format"], { env, cwd: RUN }).status, 0);
  node.process = launch(node.id, SEEDLOG_BIN, ["start"], env);
}

function cli(line, { more = [], input, status = 0 } = {}) {
  const result = spawnSync(SEEDLOG_BIN, [...line.split(" "), ...more, "-b", nodes[0].kafka], { input, encoding: "utf8", timeout: 60_000 });
  assert.equal(result.status, status, `${line}: ${result.stderr}`);
  return result.stdout;
}

async function eventually(check) {
  for (const deadline = Date.now() + 60_000; ; await sleep(250)) {
    try {
      return await check();
    } catch (error) {
      if (Date.now() > deadline) throw error;
    }
  }
}

const log = (node) => readFileSync(join(RUN, `${node.id}.log`), "utf8");
const responds = (node, path, status) => eventually(async () => assert.equal((await fetch(`http://${node.http}${path}`)).status, status));
const sees = (query, ...values) => eventually(async () => {
  const { data } = await (await fetch(`http://${prometheus}/api/v1/query?${new URLSearchParams({ query })}`)).json();
  assert.deepEqual({ query, values: data.result.map(({ value }) => Number(value[1])).sort() }, { query, values });
});

/** Returns the text of the status page. Fails if the page logs an error, loads anything else or contains injected markup. */
async function visit(node, screenshot, options = {}) {
  const page = await browser.newPage({ viewport: { width: 1200, height: 1000 }, extraHTTPHeaders: LOGIN, ...options });
  const url = `http://${node.http}/`;
  const problems = [];
  page.on("console", (message) => problems.push(message.text()));
  page.on("request", (request) => request.url() === url || problems.push(request.url()));
  await page.goto(url);
  await page.screenshot({ path: join(OUT, `${screenshot}.png`) });
  assert.equal(await page.locator("b, i, script").count(), 0);
  assert.ok(await page.evaluate(() => document.documentElement.scrollWidth <= innerWidth));
  const text = { summary: await page.locator("dd").allTextContents() };
  for (const id of ["brokers", "groups", "partitions"]) {
    text[id] = await page.locator(`#${id} tbody tr`).evaluateAll((rows) => rows.map((row) => [...row.cells].map((cell) => cell.textContent)));
  }
  assert.deepEqual(problems, []);
  await page.close();
  return text;
}

before(async () => {
  rmSync(RUN, { recursive: true, force: true });
  mkdirSync(RUN);
  const addresses = await freeAddresses(13);
  for (const node of nodes) [node.kafka, node.internal, node.controller, node.http] = addresses.splice(0, 4);
  [prometheus] = addresses;
  writeFileSync(join(RUN, "prometheus.yml"), JSON.stringify({
    global: { scrape_interval: "3s", evaluation_interval: "1s" },
    rule_files: [join(__dirname, "../../../deploy/alerts.yml")],
    scrape_configs: [{
      job_name: "seedlog",
      basic_auth: { username: "prometheus", password: "hunter2" },
      static_configs: [{ targets: nodes.map((node) => node.http) }],
    }],
  }));
  launch("prometheus", PROMETHEUS, ["--config.file=prometheus.yml", "--storage.tsdb.path=tsdb", `--web.listen-address=${prometheus}`]);
});

test("a node without a quorum is healthy but not ready", async () => {
  start(nodes[0]);
  await responds(nodes[0], "/health", 200);
  await responds(nodes[0], "/ready", 503);
  nodes.slice(1).forEach(start);
  for (const node of nodes) await responds(node, "/ready", 200);
});

test("Prometheus sees a healthy cluster and a lagging group", async () => {
  cli("acl add prometheus --cluster --operation describe");
  cli("topic create orders --partitions 30 --replication-factor 3");
  // Two of these partitions have no replica on the group's coordinator.
  cli("topic create clicks --partitions 3 --replication-factor 1");
  cli("produce -t orders -p 0", { input: "order\n".repeat(20_000) });
  for (const partition of [0, 1, 2]) cli(`produce -t clicks -p ${partition}`, { input: "click\n".repeat(10) });
  cli("consume -t orders --group billing --from-beginning -n 500");
  cli("group reset-offsets -t clicks --to-offset 3 --execute", { more: [MARKUP] });

  await sees("up", 1, 1, 1);
  await sees(`sum(seedlog_group_lag{group="billing"})`, 19_500);
  await sees(`seedlog_group_lag{group=${JSON.stringify(MARKUP)}}`, 7, 7, 7);
  await sees(`ALERTS{alertname="SeedlogGroupLagging",group="billing"}`, 1);
  await sees("seedlog_quorum_is_leader", 0, 0, 1);
  await sees("seedlog_quorum_voter_lag", 0, 0, 0);
  await sees("seedlog_cluster_under_replicated_partitions", 0, 0, 0);
  await sees(`seedlog_log_end_offset{topic="orders",partition="0"}`, 20_000, 20_000, 20_000);
  await sees(`count(histogram_quantile(0.99, seedlog_request_duration_seconds_bucket{api="Produce"}) > 0)`, 3);
  await eventually(() => cli("cluster status --check"));
  assert.match(nodes.map(log).join(), /group rebalance started group="billing"/);
});

test("every query of the dashboard returns data, and a client's name stays text", async () => {
  const { panels } = JSON.parse(readFileSync(join(__dirname, "../../../deploy/helm/dashboard.json"), "utf8"));
  const cluster = JSON.parse(cli("cluster status --json")).cluster_id;
  const flags = ["--bootstrap-server", nodes[0].kafka, "--topic", "orders", "--max-messages", "1", "--from-beginning", "--partition", "0"];
  const options = { argv0: "kafka-console-consumer", timeout: 60_000 };
  assert.equal(spawnSync(SEEDLOG_BIN, [...flags, "--consumer-property", `client.id=${MARKUP}x`], options).status, 0);
  await sees(`count(seedlog_client_requests_total{client_id=${JSON.stringify(`${MARKUP}x`)}}) > bool 0`, 1);

  for (const { expr } of panels.flatMap(({ targets }) => targets)) {
    const query = expr.replaceAll("$cluster", cluster).replaceAll("$__rate_interval", "1m");
    await eventually(async () => {
      const { data } = await (await fetch(`http://${prometheus}/api/v1/query?${new URLSearchParams({ query })}`)).json();
      assert.ok(data.result.length > 0, query);
    });
  }
});

test("the status page shows the cluster before and after a kill, with names as text", async (context) => {
  browser = await chromium.launch({
    executablePath: CHROMIUM,
    chromiumSandbox: process.getuid?.() !== 0,
    args: ["--disable-gpu", "--disable-quic", "--disable-background-networking", "--disable-component-update", "--disable-sync"],
  });
  context.after(() => browser.close());
  const devices = [{}, { colorScheme: "dark" }, { viewport: { width: 390, height: 1000 } }];
  for (const node of nodes) {
    const page = await visit(node, `healthy-${node.id}`, devices[node.id - 1]);
    assert.deepEqual(page.brokers.map((row) => [row[2], row[5]]), nodes.map(({ id }) => [`<i>${id}`, "up"]));
    assert.deepEqual(page.groups.map((row) => [row[0], row[2], row[4]]), [
      ["billing", "orders", "19500"],
      [MARKUP.replace("\n", "\\n"), "clicks", "21"],
    ]);
    assert.deepEqual(page.partitions.map((row) => row[5]), Array(33).fill("healthy"));
  }

  nodes[2].process.kill("SIGKILL");
  await sees("seedlog_cluster_under_replicated_partitions", 34, 34);
  const page = await visit(nodes[0], "killed");
  assert.deepEqual(page.summary.filter((_, at) => at !== 1), ["2 of 3", "36", "34", "1", "1"]);
  assert.deepEqual(page.brokers.map((row) => row[5]), ["up", "up", "fenced"]);
  assert.deepEqual([0, 2, 5].map((column) => page.partitions[0][column]), ["clicks", "none", "offline"]);
});

test("Prometheus, the logs and the CLI report the killed broker", async () => {
  await sees("up", 0, 1, 1);
  await sees(`seedlog_cluster_broker_fenced{broker="3"}`, 1, 1);
  await sees("seedlog_cluster_offline_partitions", 1, 1);
  await sees(`ALERTS{alertname=~"Seedlog(NodeDown|BrokerFenced|OfflinePartitions|UnderMinIsr|UnderReplicated)"}`, 1, 1, 1, 1, 1);
  await sees(`sum(seedlog_group_lag{group="billing"})`, 19_500);
  await sees(`seedlog_group_lag{topic="clicks"}`, 7, 7);
  for (const node of nodes.slice(0, 2)) {
    await eventually(() => assert.match(log(node), /summarised a burst of events kind=isr_shrunk total=\d+ omitted=\d+/));
    assert.match(log(node), /WARN broker fenced broker=3/);
    assert.match(log(node), /WARN partition has no leader partition=clicks-\d from=3/);
    assert.match(log(node), /leader changed partition=orders-\d+ from=3 leader=[12]/);
    assert.match(log(node), /ISR changed partition=orders-\d+ from=\d,\d,\d isr=[12],[12]\n/);
  }
  cli("cluster status");
  await eventually(() => assert.deepEqual(JSON.parse(cli("cluster status --check --json", { status: 1 })).problems, [
    "broker 3 is fenced",
    "voter 3 is unresponsive",
    "partitions offline: 1",
    "partitions under min ISR: 1",
    "partitions under-replicated: 34",
  ]));
});

test("a restart and a consumer that catches up clear the alerts", async () => {
  start(nodes[2]);
  await eventually(() => cli("cluster status --check"));
  cli("consume -t orders --group billing -n 19500");
  await sees(`sum(seedlog_group_lag{group="billing"})`, 0);
  await sees(`ALERTS{alertname!="SeedlogDiskAlmostFull"}`);
  const bodies = (headers) => Promise.all(["/", "/metrics"].map(async (path) => (await fetch(`http://${nodes[0].http}${path}`, { headers })).text()));
  assert.doesNotMatch((await bodies({})).join(), /orders|billing|127\.0\.0\.1/);
  assert.doesNotMatch([...await bodies(LOGIN), ...nodes.map(log)].join(), /hunter2/);
  assert.equal(log(nodes[2]).match(/topic created topic=orders/g).length, 1, "history is not logged again");
});
