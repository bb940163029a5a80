// An agent on which launches fail, as an operator finds and releases it.

import assert from 'node:assert/strict';
import { rmSync, writeFileSync } from 'node:fs';
import { it } from 'node:test';
import { Cluster, accessibilityProblems, act, click, launchBrowser, openPage, shows, visit } from './support.mjs';

it('shows and ends the quarantine of an agent', async (test) => {
  const cluster = new Cluster();
  test.after(() => cluster.stop());
  await cluster.master('master');
  await cluster.agent('broken', '--resources=cpus:4;mem:4096;disk:1024');
  await cluster.agent('sound', '--resources=cpus:4;mem:4096;disk:1024');
  const sandboxes = `${cluster.directory}/broken/slaves`;
  rmSync(sandboxes, { recursive: true, force: true });
  writeFileSync(sandboxes, '');
  await cluster.command('submit', '--array=0-7', '--cpus=1', '--wait', '--command=true');

  const browser = await launchBrowser();
  try {
    const page = await openPage(test, browser, `http://${cluster.address}/#/agents?tab=map`);
    await shows(page, '.map .badge', 'Quarantined');
    await visit(page, '#/agents');
    await shows(page, '.notice', '1 host in quarantine');
    await shows(page, 'tbody .badge', 'Quarantined');
    await click(page, 'button', 'Active 1');
    await shows(page, 'tbody', /^(?!.*broken)sound/);
    await click(page, 'button', 'Quarantined 1');
    await click(page, 'link', 'broken');
    await shows(page, '.notice', 'launches keep failing');
    assert.deepEqual(await accessibilityProblems(page), []);
    await act(page, 'End quarantine');
    await shows(page, '.title .badge', 'Active');
  } finally {
    await browser.close();
  }
});
