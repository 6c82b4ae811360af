// Drives the page of `chaos explain --html` in headless Chromium. Run it with `.ci/long timeline`.

const assert = require("node:assert/strict");
const { execFileSync } = require("node:child_process");
const { writeFileSync } = require("node:fs");
const { join } = require("node:path");
const { after, before, test } = require("node:test");
const { pathToFileURL } = require("node:url");
const { chromium } = require("playwright-core");

const { CHAOS, CHROMIUM, PAGES } = process.env;
const MARKUP = `</script><!--<b id="injected">&amp;`;
let browser;
let report;

const explain = (name, ...options) =>
  execFileSync(CHAOS, ["explain", ...options, "--html", join(PAGES, `${name}.html`)], { encoding: "utf8" });
const texts = (page, selector) => page.locator(selector).allTextContents();
const range = async (page) => (await page.textContent("#range")).split("–").map(parseFloat);

before(async () => {
  // Which seed loses an acknowledged record changes with the broker.
  for (let seed = 0; !/acknowledged at offset[^]*LOST offset/.test(report); seed++) {
    assert.ok(seed < 64, "no seed loses an acknowledged record");
    report = explain("loss", String(seed), "--cluster", "--planted", "truncate-to-watermark");
  }
  browser = await chromium.launch({
    executablePath: CHROMIUM,
    chromiumSandbox: process.getuid?.() !== 0,
    args: ["--disable-gpu", "--disable-quic", "--disable-background-networking", "--disable-component-update", "--disable-sync"],
  });
});
after(() => browser?.close());

/** Opens a page and fails if it logs an error or loads anything else. */
async function visit(name, check) {
  const page = await browser.newPage({ viewport: { width: 1280, height: 900 } });
  const url = pathToFileURL(join(PAGES, `${name}.html`)).href;
  const problems = [];
  page.on("pageerror", (error) => problems.push(error.message));
  page.on("console", (message) => problems.push(message.text()));
  page.on("request", (request) => request.url() === url || problems.push(request.url()));
  await page.goto(url);
  await check(page);
  assert.deepEqual(problems, []);
  await page.close();
}

test("a loss shows its verdict, lanes and record", () => visit("loss", async (page) => {
  await page.screenshot({ path: join(PAGES, "loss.png") });
  for (const text of await texts(page, "h1, dd")) assert.ok(report.includes(text), text);
  assert.equal(await page.locator("[data-node]").count(), Number(/(\d+) brokers/.exec(report)[1]));
  assert.match(String(await texts(page, "#chart .name")), /record,broker 1,broker 2,.*ISR,controller/);
  for (const mark of [".band.fault", ".band.leader", ".band.isr", "path.watermark", "circle.lost", "line.failure"]) {
    assert.ok(await page.locator(`#chart ${mark}`).count(), mark);
  }
  assert.match(String(await texts(page, "tr.record")), /produces.*appended.*acknowledged.*LOST/);
  const loss = page.locator("circle.lost").last();
  await loss.hover();
  assert.match(await page.textContent("#tooltip"), /LOST offset/);
  await loss.click();
  assert.match(await page.textContent("tr.selected"), /LOST offset/);
}));

test("buttons, dragging and keys zoom and pan", () => visit("loss", async (page) => {
  await page.click("#zoom-all");
  const [, end] = await range(page);
  await page.click("#zoom-in");
  const half = await range(page);
  assert.ok(Math.abs(half[1] - half[0] - end / 2) < 0.01);
  const { y } = await page.locator("#chart").boundingBox();
  await page.mouse.move(500, y + 5);
  await page.mouse.down();
  await page.mouse.move(700, y + 5);
  await page.mouse.up();
  const dragged = await range(page);
  assert.ok(dragged[0] > half[0] && dragged[1] < half[1]);
  assert.equal(await page.locator("line.failure").count(), 0);
  await page.keyboard.press("ArrowLeft");
  assert.ok((await range(page))[0] < dragged[0]);
  await page.click("#zoom-failure");
  assert.equal(await page.locator("line.failure").count(), 1);
}));

test("filters narrow the chart and the table", () => visit("loss", async (page) => {
  const rows = page.locator("#events tr");
  const related = await rows.count();
  await page.check("#kind-detail");
  assert.ok((await rows.count()) > related);
  await page.uncheck("#kind-fault");
  assert.equal(await page.locator("#chart .fault, tr.fault").count(), 0);
  await page.fill("#search", "lost OFFSET");
  assert.equal(await rows.count(), report.match(/LOST offset/g).length);
  await page.fill("#search", "");
  await page.selectOption("#broker", { label: "broker 2" });
  assert.deepEqual(new Set(await texts(page, "td:nth-child(3)")), new Set(["broker 2"]));
  assert.equal(await page.locator("[data-node]").count(), 1);
  await page.selectOption("#partition", "__cluster_metadata-0");
  assert.ok(!(await texts(page, "#chart .name")).includes("ISR"));
}));

test("a passing run shows rebalances, and markup in names stays text", async () => {
  const faults = [
    { Disk: { node: 0, fault: { FailRead: { file: MARKUP, times: 1 } } } },
    { Member: { member: 0, fault: { Leave: { for_ms: 500 } } } },
    { Limit: { part: "overtime-ms", to: 0 } },
  ].map((what) => JSON.stringify({ when: { At: 1000 }, what }));
  const capsule = join(PAGES, "<i>.plan");
  writeFileSync(capsule, ["# seed: 1", "# lasting-ms: 4000", ...faults].join("\n"));
  explain("pass", capsule);
  await visit("pass", async (page) => {
    await page.screenshot({ path: join(PAGES, "pass.png") });
    assert.equal(await page.textContent("h1"), "PASSED");
    assert.ok(await page.locator("#chart .band.group").count());
    assert.match(String(await texts(page, "#chart .band.leader")), /broker 1, epoch/);
    assert.ok((await page.textContent("#events")).includes(MARKUP));
    assert.ok((await page.textContent("#summary")).includes("<i>.plan"));
    assert.equal(await page.locator("#injected").count(), 0);
  });
});
