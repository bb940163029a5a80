// A large pool with a handler that hangs, and the page of an actor service. The tests play their programs.

import assert from 'node:assert/strict';
import { it } from 'node:test';
import { Cluster, accessibilityProblems, click, launchBrowser, openPage, shows } from './support.mjs';

const task = { index: 0, host: 'node1' };
const room = (name, further) => ({ type_name: 'Room', name, task, restarts: 0, waiting: 0, ...further });
const census = {
  types: [{ type_name: 'Room', actors: 100_000, busy: 1, slow: 1, waiting: 7, restarts: 0 }],
  notable: { total: 100_000, actors: [room('lobby', { waiting: 7, handler: { name: 'Post', running_ms: 42_000 } })] },
  found: {},
  unreachable: [{ from: task, to: { index: 1, host: 'node2' } }],
};

it('names the problems of a pool, and finds an actor', async (test) => {
  const cluster = new Cluster();
  test.after(() => cluster.stop());
  await cluster.master('master');
  await cluster.agent('node1', '--resources=cpus:4;mem:4096;disk:1024');
  const job = { name: 'chat', type: 'service', command: 'sleep 1000', ports: [{ name: 'actors' }] };
  await cluster.post('/meseta/v1/jobs/submit', { job, lease_ms: 600_000 });
  const report = (found) => cluster.post('/meseta/v1/jobs/actors/report', { name: 'chat', census: { ...census, found } });
  await report({});
  assert.match(await cluster.command('status'), /chat +pool .*100000 actors; task 0 on node1 cannot reach task 1 on node2/);
  assert.match(await cluster.command('status', 'chat'), /lobby +Room +0 +node1 +0 +7 +Post +42s\nand 99999 more/);

  const browser = await launchBrowser();
  try {
    const page = await openPage(test, browser, `http://${cluster.address}/#/jobs`);
    await shows(page, 'tbody', /Pool100,000 actors/);
    await click(page, 'link', 'chat');
    await shows(page, '.notice', "Room 'lobby' in task 0 on node1 has been handling Post for 42s");
    await shows(page, '.notice', 'cannot reach task 1 on node2');
    await click(page, 'link', 'Search 100,000 actors');
    await page.getByLabel('Find by name, type or host').fill('attic');
    await shows(page, '.empty', 'Searching');
    await report({ attic: { total: 1, actors: [room('attic')] } });
    await shows(page, 'tbody', /attic.*Idle/);
    assert.deepEqual(await accessibilityProblems(page), []);
    assert.equal(await cluster.command('job', 'actors', 'chat', 'attic', '--output=name'), 'attic');
  } finally {
    await browser.close();
  }
});

it('links the HTTP port of an actor service, but not its port for actors', async (test) => {
  const cluster = new Cluster();
  test.after(() => cluster.stop());
  await cluster.master('master');
  await cluster.agent('node1', '--resources=cpus:4;mem:4096;disk:1024');
  const ports = [{ name: 'meseta-actors' }, { name: 'http' }];
  const job = { name: 'bank', type: 'service', command: 'sleep 1000', network: 'host', ports };
  await cluster.post('/meseta/v1/jobs/submit', { job });
  await cluster.command('wait', 'bank');

  const browser = await launchBrowser();
  try {
    const page = await openPage(test, browser, `http://${cluster.address}/#/jobs/bank`);
    await shows(page, '.addresses', /meseta-actors.*:\d+/);
    const links = (port) => page.locator('.addresses', { hasText: port }).getByRole('link').count();
    assert.equal(await links(/^meseta-actors/), 0);
    assert.equal(await links(/^http/), 1);
    await shows(page, '.addresses', 'Only for meseta_actors::connect');
  } finally {
    await browser.close();
  }
});
