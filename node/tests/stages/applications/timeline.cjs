// Checks a page of `seedlog test --html` in headless Chromium. main.py runs it: timeline.cjs PAGE FIRED_FAULTS MARKUP

const assert = require("node:assert/strict");
const { pathToFileURL } = require("node:url");
const { chromium } = require("playwright-core");

const [file, fired, markup] = process.argv.slice(2);

async function check(browser, width) {
  const page = await browser.newPage({ viewport: { width, height: 900 } });
  const url = pathToFileURL(file).href;
  const problems = [];
  page.on("pageerror", (error) => problems.push(error.message));
  page.on("console", (message) => problems.push(message.text()));
  page.on("request", (request) => request.url() === url || problems.push(request.url()));
  await page.goto(url);
  await page.screenshot({ path: file.replace(/\.html$/, `-${width}.png`), fullPage: true });
  assert.equal(await page.locator(".fault").count(), Number(fired));
  assert.equal(await page.locator(".suspect").count(), 1);
  for (const lane of ["rect.rebalance", ".owner", ".lag"]) assert.ok(await page.locator(lane).count(), lane);
  assert.equal(await page.evaluate(() => document.documentElement.scrollWidth), width, "horizontal overflow");
  assert.equal(await page.locator("#injected").count(), 0, "the command was parsed as markup");
  assert.ok((await page.innerText("body")).includes(markup), "the command is not shown");
  assert.deepEqual(problems, []);
}

async function main() {
  const browser = await chromium.launch({
    executablePath: process.env.CHROMIUM,
    chromiumSandbox: process.getuid?.() !== 0,
    args: ["--disable-gpu", "--disable-quic", "--disable-background-networking", "--disable-component-update", "--disable-sync"],
  });
  try {
    for (const width of [1280, 720]) await check(browser, width);
  } finally {
    await browser.close();
  }
}

main();
