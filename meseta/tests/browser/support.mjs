// A cluster of real processes, and a browser. ../it/web.rs sets MESETA, CHROMIUM and NODE_PATH.

import assert from 'node:assert/strict';
import { execFile, spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { createRequire } from 'node:module';
import { createServer } from 'node:net';
import { tmpdir } from 'node:os';
import { promisify } from 'node:util';

const require = createRequire(import.meta.url);

/** Time for a single step, long enough for a loaded machine. */
export const TIMEOUT_MS = 60_000;

export async function freePorts(count) {
  const servers = Array.from({ length: count }, () => createServer().listen(0, '127.0.0.1'));
  await Promise.all(servers.map((server) => once(server, 'listening')));
  const ports = servers.map((server) => server.address().port);
  await Promise.all(servers.map((server) => once(server.close(), 'close')));
  return ports;
}

class Process {
  output = '';

  constructor(args) {
    this.args = args;
    this.child = spawn(process.env.MESETA, args, { stdio: ['ignore', 'pipe', 'pipe'] });
    this.exited = once(this.child, 'exit');
    for (const stream of [this.child.stdout, this.child.stderr])
      stream.on('data', (data) => this.child.emit('output', (this.output += data)));
  }

  /** Waits for output, and returns the first group of the pattern. */
  async prints(pattern) {
    const signal = AbortSignal.timeout(TIMEOUT_MS);
    while (!pattern.test(this.output))
      await once(this.child, 'output', { signal }).catch(() => assert.fail(`no ${pattern} in: ${this.output}`));
    return this.output.match(pattern)[1];
  }

  async stop(signal = 'SIGKILL') {
    this.child.kill(signal);
    await this.exited;
  }
}

export class Cluster {
  directory = mkdtempSync(`${tmpdir()}/meseta-web-`);
  processes = [];

  start(...args) {
    this.processes.unshift(new Process(args));
    return this.processes[0];
  }

  /** WEBUI_DIR tests a copy of web/ without a new build. */
  async master(name, ...flags) {
    if (process.env.WEBUI_DIR) flags.push(`--webui_dir=${process.env.WEBUI_DIR}`);
    if (!flags.some((flag) => flag.startsWith('--port='))) flags.push('--port=0');
    const master = this.start('master', `--work_dir=${this.directory}/${name}`, `--hostname=${name}`, '--ip=127.0.0.1', ...flags);
    master.address = await master.prints(/listening on master@(\S+)\s/);
    this.address ??= master.address;
    return master;
  }

  async agent(host, ...flags) {
    // Otherwise an almost full disk removes the sandboxes of ended tasks at once.
    flags.push('--gc_disk_headroom=0');
    const agent = this.start(
      'agent',
      `--master=${this.address}`,
      `--work_dir=${this.directory}/${host}`,
      `--hostname=${host}`,
      '--ip=127.0.0.1',
      '--port=0',
      ...flags,
    );
    agent.id = await agent.prints(/registered agent_id=(\S+)\s/);
    return agent;
  }

  run(name, command, ...flags) {
    return this.start('run', `--master=${this.address}`, `--name=${name}`, `--command=${command}`, ...flags);
  }

  async command(...args) {
    return (
      await promisify(execFile)(process.env.MESETA, [...args, `--master=${this.address}`], { timeout: TIMEOUT_MS })
    ).stdout.trim();
  }

  submit(name, text, ...flags) {
    writeFileSync(`${this.directory}/job.toml`, `name = "${name}"\n${text}`);
    return this.command('submit', `${this.directory}/job.toml`, ...flags);
  }

  async post(path, body) {
    const headers = { 'Content-Type': 'application/json' };
    const response = await fetch(`http://${this.address}${path}`, { method: 'POST', headers, body: JSON.stringify(body) });
    assert.ok(response.ok, await response.text());
  }

  async get(path) {
    return (await fetch(`http://${this.address}${path}`)).json();
  }

  /** Agents kill their tasks at SIGUSR1. */
  async stop() {
    await Promise.all(this.processes.filter(({ args }) => args[0] === 'agent').map((agent) => agent.stop('SIGUSR1')));
    await Promise.all(this.processes.map((process) => process.stop()));
    // A process that an agent has started can write its last file after that agent's end. The option `maxRetries` would not list
    // the directory again.
    for (let attempt = 1; ; attempt++) {
      try {
        return rmSync(this.directory, { recursive: true });
      } catch (error) {
        if (error.code !== 'ENOTEMPTY' || attempt === 20) throw error;
      }
    }
  }
}

/** Chromium would otherwise look up the servers of its makers. */
const NO_LOOKUPS = '--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE localhost, EXCLUDE 127.*';

export const launchBrowser = () =>
  require('playwright-core').chromium.launch({ executablePath: process.env.CHROMIUM, args: ['--disable-gpu', NO_LOOKUPS] });

/** Options of a browser on another host: requests through a proxy need a login, even from the user of the master. */
export const REMOTE = { extraHTTPHeaders: { 'X-Forwarded-For': '192.0.2.1' } };

/** Opens an address. The test fails at errors of scripts, violations of the security policy, and requests to other hosts. */
export async function openPage(test, browser, url, options) {
  const page = await browser.newPage({ viewport: { width: 1440, height: 900 }, ...options });
  const problems = [];
  page.setDefaultTimeout(TIMEOUT_MS);
  page.on('pageerror', (error) => problems.push(error.stack));
  page.on('console', (message) => /Content Security Policy|Trusted/.test(message.text()) && problems.push(message.text()));
  page.on('request', (request) => /^(blob:)?https?:\/\/127\.0\.0\.1:/.test(request.url()) || problems.push(request.url()));
  test.after(async () => {
    await page.close();
    assert.deepEqual(problems, []);
  });
  await page.goto(url);
  return page;
}

/** Waits until an element contains a text. A failure reports what the page shows instead. */
export async function shows(page, selector, hasText) {
  try {
    await page.locator(selector, { hasText }).first().waitFor();
  } catch (cause) {
    const texts = await page.locator('main').allInnerTexts();
    throw new Error(`${cause.message}\nThe page shows:\n${texts.join('\n').slice(0, 3000)}`, { cause });
  }
}

/** Clicks an element. The old page stays visible while a link loads, so this also waits until that page is replaced. */
export async function click(scope, role, name) {
  const element = scope.getByRole(role, { name, exact: true }).first();
  await element.click();
  if (role === 'link') await element.page().locator('main[aria-busy]').waitFor({ state: 'detached' });
}

/** Waits until all parts of a page have their results. */
export const complete = (page) => page.locator('body:has(h1):not(:has([aria-busy]))').waitFor();

/** Goes to another page without loading the interface again. */
export async function visit(page, hash) {
  const change = (hash) =>
    new Promise((resolve) => (location.hash === hash ? resolve() : ((onhashchange = () => resolve()), location.assign(hash))));
  await page.evaluate(change, hash);
  await complete(page);
}

/** Clicks an action, fills the fields of its dialog, and confirms it. */
export async function act(page, name, fields = {}, scope = page) {
  await click(scope, 'button', name);
  for (const [label, value] of Object.entries(fields)) await page.locator('dialog').getByLabel(label).fill(value);
  await page.locator('dialog .primary').click();
  await page.locator('body:not(:has(dialog)), dialog [role=alert]').waitFor();
  assert.deepEqual(await page.locator('dialog [role=alert]').allTextContents(), []);
}

/** Returns the violations of WCAG 2.1 AA and of good practice, or of the given rules. */
export async function accessibilityProblems(page, runOnly = ['wcag2a', 'wcag2aa', 'wcag21a', 'wcag21aa', 'best-practice']) {
  if (await page.evaluate(() => !window.axe)) await page.evaluate(require('axe-core').source);
  const check = async (runOnly) => (await window.axe.run({ runOnly, preload: false, resultTypes: ['violations'] })).violations;
  return (await page.evaluate(check, runOnly)).map(({ id, nodes }) => `${id}: ${nodes[0].html} ${nodes[0].failureSummary}`);
}
