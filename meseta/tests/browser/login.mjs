// Logins of browsers on other hosts.

import assert from 'node:assert/strict';
import { writeFileSync } from 'node:fs';
import { after, before, describe, it } from 'node:test';
import { Cluster, REMOTE, accessibilityProblems, act, click, launchBrowser, openPage, shows, visit } from './support.mjs';

describe('a closed cluster', () => {
  const cluster = new Cluster();
  let browser;
  const open = (test, hash) => openPage(test, browser, `http://${cluster.address}/${hash}`, REMOTE);
  const sessionOf = (page) => page.evaluate(() => localStorage.getItem('meseta.session'));
  const status = async (method, path, session) =>
    (await fetch(`http://${cluster.address}${path}`, { method, headers: { Authorization: `Session ${session}` } })).status;

  async function logIn(page, secret, principal = '') {
    await page.getByLabel('Token or password').fill(secret);
    await page.getByLabel('Principal').fill(principal);
    await click(page, 'button', 'Log in');
  }

  before(async () => {
    const credentials = [{ principal: 'bob', secret: 'sécret', role: 'operator' }];
    writeFileSync(`${cluster.directory}/passwords`, JSON.stringify({ credentials }), { mode: 0o600 });
    await cluster.master('master', `--http_credentials=${cluster.directory}/passwords`);
    await cluster.agent('node-1');
    browser = await launchBrowser();
  });
  after(() => Promise.all([browser?.close(), cluster.stop()]));

  it('shows a viewer the linked page without actions, until the token is revoked', async (test) => {
    const token = await cluster.command('auth', 'token', 'create', '--principal=alice', '--role=viewer');
    const page = await open(test, '#/agents');
    await logIn(page, 'wrong');
    await shows(page, '[role=alert]', 'The token or password is wrong');
    assert.deepEqual(await accessibilityProblems(page), []);
    await logIn(page, token);
    await shows(page, 'tbody', 'node-1');
    assert.equal(await page.locator('tbody button').count(), 0);
    assert.equal(await status('GET', '/meseta/v1/tokens', await sessionOf(page)), 403);
    await visit(page, '#/audit');
    await shows(page, '[role=alert]', 'at least the role admin');
    await cluster.command('auth', 'token', 'revoke', token);
    await shows(page, 'h1', 'Log in');
  });

  it('records the actions of a session, which cannot be extended and ends at the logout', async (test) => {
    const page = await open(test, '#/agents');
    await logIn(page, 'sécret', 'bob');
    await act(page, 'Drain');
    const session = await sessionOf(page);
    for (const path of ['/ui/api/login', '/ui/api/link']) assert.equal(await status('POST', path, session), 403);
    await click(page, 'button', 'Log out');
    await shows(page, 'h1', 'Log in');
    assert.equal(await status('GET', '/state', session), 401);
    await page.goto(await cluster.command('ui'));
    await click(page, 'link', 'Audit');
    await shows(page, 'tr', /bob.*Drain agent.*agent \S+.*Accepted/);
  });

  it('works over HTTPS, and on a phone', async (test) => {
    const options = { ...REMOTE, ignoreHTTPSErrors: true, viewport: { width: 360, height: 740 } };
    const page = await openPage(test, browser, (await cluster.command('ui')).replace('http:', 'https:'), options);
    await click(page, 'button', 'Menu');
    await click(page, 'link', 'Masters');
    await click(page, 'link', 'Flags');
    await shows(page, 'tr', '--hostnamemaster');
  });

  it('accepts a link once', async (test) => {
    const link = await cluster.command('ui');
    const page = await openPage(test, browser, link, REMOTE);
    await shows(page, 'h1', 'Overview');
    assert.doesNotMatch(page.url(), /ticket/);
    await shows(await openPage(test, browser, link, REMOTE), 'form', 'the link was used before');
  });
});
