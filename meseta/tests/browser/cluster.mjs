// The daily work of an operator, with a master and two agents.

import assert from 'node:assert/strict';
import { readFileSync, writeFileSync } from 'node:fs';
import { after, before, describe, it } from 'node:test';
import {
  Cluster,
  REMOTE,
  accessibilityProblems,
  act,
  click,
  complete,
  launchBrowser,
  openPage,
  shows,
  visit,
} from './support.mjs';

const MARKUP = '<img src=x onerror=alert(1)>';

describe('the web interface', () => {
  const cluster = new Cluster();
  const input = `${cluster.directory}/input`;
  let browser, server;
  const open = (test, hash = '', options) => openPage(test, browser, `http://${cluster.address}/${hash}`, options);
  const row = (page, hasText) => page.locator('tbody tr', { hasText });
  const serverPage = (tab = 'overview') => `#/tasks/${server.framework_id}/${server.id}?tab=${tab}`;
  const submit = (name, text) => cluster.submit(name, `resources = { cpus = 0.1, mem = "32MB" }\n${text}`);

  before(async () => {
    // An offer must outlast the test that inspects it, however slow the machine is.
    await cluster.master('master', '--contested_offer_timeout=0secs');
    await cluster.agent('node-10', '--resources=cpus:8;mem:4096;disk:1024');
    writeFileSync(input, `\x1b[31mred\x1b[0m ${MARKUP}\n10%\r100%\n`);
    await cluster.run('server', `mkdir conf; echo a=1 > 'conf/my app.ini'; tail -f ${input}`, '--role=shop/web').prints(/100%/);
    await cluster.run('report', 'seq 50000; echo no database >&2; exit 3').exited;
    await cluster.agent('node-7', '--resources=cpus:1;mem:512;disk:1024');
    cluster.run('huge', 'true', '--resources=cpus:64;mem:64');
    server = (await cluster.get('/tasks')).tasks.find(({ name }) => name === 'server');
    browser = await launchBrowser();
  });
  after(() => Promise.all([browser?.close(), cluster.stop()]));

  it('explains what waits, and shows changes without further requests', async (test) => {
    const page = await open(test);
    await shows(page, '.rows li', /huge.*can never fit here: cpus/);
    await visit(page, '#/jobs?type=all');
    // The page is drawn before its stream is open. A first change proves that this request has been made.
    cluster.run('opener', 'true');
    await shows(page, 'tbody', 'opener');
    const requests = [];
    page.on('request', (request) => requests.push(request.url()));
    cluster.run('short', 'true');
    await shows(page, 'tbody', 'short');
    assert.deepEqual(requests, []);
  });

  it('shows the queue, and holds and releases a job', async (test) => {
    const page = await open(test, '#/queue');
    await shows(page, 'tbody tr', /huge.*Never fits/);
    await click(page, 'link', 'huge');
    await shows(page, '.status', 'Place in the queue');
    await act(page, 'Hold');
    await shows(page, '.notice', 'is held');
    await act(page, 'Release');
    await shows(page, '.notice', 'can never fit');
  });

  it('shows the files of a running task after one click', async (test) => {
    const page = await open(test);
    await page.locator('.rows li', { hasText: 'server' }).getByRole('link', { name: 'Files' }).click();
    await shows(page, 'tbody', 'conf');
  });

  it('shows the reason and the last output of a failed task after one click', async (test) => {
    const page = await open(test, '', { timezoneId: 'Asia/Tokyo' });
    await click(page.locator('.rows'), 'link', 'report');
    await shows(page, '.notice', 'status 3');
    await shows(page, '[role=log]', 'no database');
    await shows(page, '[role=log]', '50000');
    const [local, utc] = await page
      .locator('time')
      .first()
      .evaluate((time) => [time.textContent, time.title]);
    assert.equal(Number(local.match(/(\d+):/)[1]), (Number(utc.match(/(\d+):/)[1]) + 9) % 24);
    await click(page, 'link', 'All of stdout');
    await page.getByRole('searchbox').fill('45678');
    await shows(page, '[role=log]', 'No line matches');
    await click(page, 'button', 'Load earlier lines');
    await shows(page, 'mark', '45678');
  });

  it('follows a log with colors, and shows markup as text', async (test) => {
    const page = await open(test, serverPage('logs'));
    await shows(page, '[role=log]', `red ${MARKUP}`);
    await shows(page, '.merged > span', /^100%$/);
    assert.equal(
      await page.getByText('red', { exact: true }).evaluate((span) => getComputedStyle(span).color),
      'rgb(255, 128, 128)',
    );
    writeFileSync(input, 'später\n', { flag: 'a' });
    await shows(page, '[role=log]', /100%.*später/);
    await click(page.locator('.tabs'), 'link', 'Overview');
    await shows(page, '.figure', /Memory.*Used[\d.,]+ [KM]iB/);
  });

  it('shows and downloads files with a session', async (test) => {
    const page = await openPage(test, browser, await cluster.command('ui'), REMOTE);
    for (const name of ['Tasks', 'server', 'Files', 'conf', 'my app.ini']) await click(page, 'link', name);
    await shows(page, '[role=log]', 'a=1');
    const [download] = await Promise.all([page.waitForEvent('download'), click(page, 'button', 'Download')]);
    assert.equal(readFileSync(await download.path(), 'utf8'), 'a=1\n');
  });

  it('kills the confirmed task, even if its row has moved meanwhile', async (test) => {
    const page = await open(test, '#/tasks?search=sleeper');
    const first = cluster.run('sleeper-a', 'sleep 1000');
    await click(row(page, /sleeper-a.*Running/), 'button', 'Kill');
    cluster.run('sleeper-b', 'sleep 1000');
    await shows(page, 'tbody tr:first-child', /sleeper-b.*Running/);
    await page.locator('dialog .primary').click();
    await shows(page, 'tr', /sleeper-a.*Killed/);
    await first.exited;
    await act(page, 'Kill', {}, row(page, /sleeper-b.*Running/));
  });

  it('runs a shell in the container of a task', async (test) => {
    const page = await open(test, serverPage());
    await click(page, 'link', 'Terminal');
    await shows(page, '.terminal', /[#$]/);
    await page.keyboard.type('cat conf/*; (echo ü$((6 * 7)); exec sleep 1000)\n');
    await shows(page, '.terminal', /a=1.*ü42/);
    await page.keyboard.press('Control+c');
    await shows(page, '.terminal', /\^C.*[#$]/);
    await page.keyboard.type('exit\n');
    await shows(page, 'footer', 'The shell has ended');
  });

  it('scales and stops a service, and runs a scheduled job', async (test) => {
    await submit('shop/api', 'type = "service"\ncommand = "sleep 1000"');
    await submit('yearly', 'type = "scheduled"\ncommand = "echo counted"\nschedule = { cron = "0 0 1 1 *" }');
    const page = await open(test, '#/jobs');
    await act(page, 'Scale', { Instances: '2' });
    await shows(page, 'tr', '2 / 2 ready');
    await click(page, 'link', 'shop/api');
    await shows(page, '.status', '2 ready,');
    assert.deepEqual(await accessibilityProblems(page), []);
    await act(page, 'Stop');
    await shows(page, '.title', 'Stopped');
    await visit(page, '#/jobs/yearly?tab=runs');
    await act(page, 'Run');
    await shows(page, 'tr', 'Succeeded');
    await click(page, 'link', 'Logs');
    await shows(page, '[role=log]', 'counted');
  });

  it('shows the logs, files and terminal of the chosen task of a job', async (test) => {
    await submit(
      'pair',
      'type = "service"\ninstances = 2\ncommand = "mkdir out; echo index=$MESETA_INDEX | tee out/own; sleep 1000"',
    );
    const page = await open(test, '#/jobs/pair');
    await shows(page, '.status', '2 ready,');
    await click(page, 'link', 'Terminal');
    await shows(page, 'footer', 'Start a shell');
    await click(page, 'link', 'Logs');
    await page.getByLabel('Task', { exact: true }).selectOption({ index: 2 });
    await shows(page, 'footer', 'Download stdout');
    const other = await page
      .getByRole('log')
      .getByText(/index=\d/)
      .textContent();
    for (const name of ['Files', 'out', 'own']) await click(page, 'link', name);
    await shows(page, '[role=log]', other);
    await page.reload();
    await shows(page, '[role=log]', other);
    await click(page, 'link', 'Terminal');
    await shows(page, '.terminal', /[#$]/);
    await page.keyboard.type('cat out/own; exit\n');
    await shows(page, '.terminal', other);
    await shows(page, 'footer', 'The shell has ended');
    await act(page, 'Stop');
    await shows(page, '.title', 'Stopped');
    await page.reload();
    await shows(page, '.empty', 'This task has ended');
    await visit(page, '#/jobs/pair?tab=terminal');
    await shows(page, '.empty', 'No task is running');
  });

  it('builds a page from the current state, although an older result is being shared', async (test) => {
    const brief = cluster.run('brief', 'echo started; sleep 1000');
    await brief.prints(/started\n/);
    const { id, framework_id } = (await cluster.get('/tasks')).tasks.find(({ name }) => name === 'brief');
    const page = await open(test, `#/tasks/${framework_id}/${id}?tab=definition`);
    await shows(page, '.tabs', 'Terminal');
    await brief.stop('SIGINT');
    await visit(page, `#/tasks/${framework_id}/${id}?tab=logs`);
    assert.deepEqual(await page.locator('.tabs a').allTextContents(), ['Overview', 'Logs', 'Files', 'Definition']);
  });

  it("shows the output of a job's task that the master has forgotten", async (test) => {
    const small = new Cluster();
    test.after(() => small.stop());
    await small.master('master', '--max_completed_tasks_per_framework=1');
    await small.agent('node-1');
    for (const name of ['yesterday', 'today'])
      await small.command('submit', `--name=${name}`, `--command=echo ran ${name}`, '--wait');
    const page = await openPage(test, browser, `http://${small.address}/#/jobs/yesterday`);
    await shows(page, 'tr', /yesterday.*Finished/);
    await click(page, 'link', 'Logs');
    await shows(page, '[role=log]', 'ran yesterday');
    await click(page, 'link', 'Files');
    await shows(page, 'table', 'stderr');
  });

  it('fits long names of tasks and their actions on a laptop', async (test) => {
    await cluster.run('long-name-'.repeat(8), 'true').exited;
    const page = await open(test, '#/tasks', { viewport: { width: 1280, height: 720 } });
    await shows(page, 'tr', 'long-name');
    assert.equal(await page.locator('.scroll').evaluate((table) => table.scrollWidth - table.clientWidth), 0);
  });

  it('promotes, rolls back and restarts a service', async (test) => {
    const release = (word, canaries) =>
      submit(
        'canary',
        `type = "service"\ninstances = 2\ncommand = "echo ${word}; sleep 1000"\nupdate = { canaries = ${canaries}, min_healthy_time = "0s" }\nshutdown_delay = "0s"`,
      );
    await release('old', 0);
    const page = await open(test, '#/jobs/canary');
    await shows(page, '.title', 'Running');
    await release('new', 1);
    for (const [action, version] of [
      ['Promote', 2],
      ['Roll back', 3],
      ['Restart', 4],
    ]) {
      await act(page, action);
      await shows(page, '.heading', new RegExp(`Running.*version ${version}`));
    }
    await click(page.locator('.tabs'), 'link', 'Logs');
    await shows(page, '[role=log]', 'v4 old');
    await act(page, 'Stop');
    await shows(page, '.title', 'Stopped');
  });

  it('finds a framework that holds offers, and removes it', async (test) => {
    const body = JSON.stringify({ type: 'SUBSCRIBE', subscribe: { framework_info: { user: 'nobody', name: MARKUP } } });
    const events = await fetch(`http://${cluster.address}/api/v1/scheduler`, {
      method: 'POST',
      headers: { 'Content-Type': 'application/json' },
      body,
    });
    const page = await open(test, '#/offers');
    await row(page, 'node-7').filter({ hasText: MARKUP }).getByRole('link').first().click();
    await shows(page, '.facts', /CPUs.*Memory.*Age/);
    await complete(page);
    assert.deepEqual(await accessibilityProblems(page), []);
    const offer = await open(test, new URL(page.url()).hash);
    await shows(offer, '.heading', /Sent.*node-7/);
    await click(page, 'link', MARKUP);
    await act(page, 'Tear down');
    await shows(page, '.title', 'Completed');
    assert.match(await events.text(), /OFFERS/);
    await shows(offer, '.title', 'Ended');
    await offer.reload();
    await shows(offer, '.notice', 'not outstanding');
  });

  it('emulates a terminal whose output arrives in any pieces', async (test) => {
    const cases = [
      ['abcdef\r\n1\r\n2', 'ef|1|2'],
      ['abcd\r\nx', 'abcd|x|'],
      ['abcd\x1b[1;2H\x1b[P\x1b[2@', 'a  c||'],
      ['ab\x1b[?1049h\x1b[2Jvi\x1b[?1049lc', 'abc||'],
      ['1\r\n2\r\n3\x1b[1;2r\x1bM', '|1|3'],
      ['\x1b]0;title\x07\x1b[38;5;9m日本語', '日本|語|'],
      ['a\x1b[99999999999;0r\x1b[99999999999L\x1b[99;99Hb', 'a||   b'],
    ];
    const screens = await (
      await open(test, '#/offers')
    ).evaluate(async (cases) => {
      const { Screen } = await import('/ui/lib/screen.js');
      return cases.map(([output]) => {
        const screen = new Screen(3, 4);
        for (const character of output) screen.write(character);
        return [
          output,
          screen.lines
            .map((cells) =>
              cells
                .map(([text]) => text)
                .join('')
                .trimEnd(),
            )
            .join('|'),
        ];
      });
    }, cases);
    assert.deepEqual(screens, cases);
  });

  it('sets quotas and weights, and shows why the master rejects one', async (test) => {
    const page = await open(test, '#/roles');
    await act(page, 'Quota', { 'CPUs limit': '6' }, row(page, 'shop/web'));
    await act(page, 'Weight', { Weight: '2.5' }, row(page, 'shop/web'));
    await shows(page, 'tr', /shop\/web2\.5.* \/ 6/);
    await assert.rejects(act(page, 'Set a quota', { Role: 'data', 'CPUs guarantee': '2', 'CPUs limit': '1' }), /limit/);
  });

  it('removes a quota and resets a weight on the page of a role', async (test) => {
    const page = await open(test, '#/roles/shop%2Fweb');
    await shows(page, 'tr', /^CPUs.*6$/);
    await act(page, 'Set the quota', { 'CPUs limit': '' });
    await shows(page, 'tr', /^CPUs.*–$/);
    await act(page, 'Set the weight', { Weight: '1' });
    await shows(page, '.heading', 'weight 1');
  });

  it('is used with the keyboard, and has its filters in the address', async (test) => {
    const page = await open(test);
    await complete(page);
    await page.keyboard.type('ga');
    await shows(page, 'tbody', /node-7.*node-10/);
    await page.getByRole('button', { name: 'Host', exact: true }).press('Enter');
    await page.reload();
    await shows(page, 'tbody', /node-10.*node-7/);
    await page.keyboard.type('/node 7');
    await shows(page, 'footer', '1–1 of 1');
    for (const key of ['Tab', 'j', 'Enter']) await page.keyboard.press(key);
    await shows(page, 'h1', 'node-7');
    await page.keyboard.press('Control+k');
    await page.getByRole('combobox').pressSequentially('report\n');
    await shows(page, 'h1', 'report');
  });

  it("understands the addresses of Mesos's interface", async (test) => {
    const page = await open(test, `#/slaves/${server.slave_id}`);
    await shows(page, 'h1', 'node-10');
    const executors = `${server.slave_id}/frameworks/${server.framework_id}/executors`;
    const sandbox = encodeURIComponent(`/var/lib/mesos/slaves/${executors}/${server.id}/runs/latest/conf`);
    for (const [hash, selector, text] of [
      [`#!/frameworks/${server.framework_id}`, 'h1', 'jobs'],
      [`#/agents/${executors}/${server.id}/browse`, 'table', 'stderr'],
      [`#/agents/${server.slave_id}/browse?path=${sandbox}`, 'table', 'my app.ini'],
      [`#/agents/${executors}/custom`, 'table', 'server'],
      ['#/agents/%', '[role=alert]', 'no agent with this ID'],
      ['#/nowhere', 'h1', 'Page not found'],
    ]) {
      await visit(page, hash);
      await shows(page, selector, text);
    }
  });

  it('is accessible in both themes, and fits on a phone', async (test) => {
    const lists = [
      '',
      'jobs',
      'queue',
      'tasks',
      'frameworks',
      'agents',
      'agents?tab=map',
      'roles',
      'offers',
      'maintenance',
      'masters',
      'events',
      'audit',
      'editor',
      'usage',
      'teams',
      'secrets',
      'volumes',
      'jobs/canary',
    ];
    const objects = [`agents/${server.slave_id}`, `frameworks/${server.framework_id}`, 'roles/shop%2Fweb'];
    const hashes = [
      ...[...lists, ...objects].map((path) => `#/${path}`),
      ...['logs', 'files', 'terminal'].map((tab, index) => `#/${objects[index]}?tab=${tab}`),
      ...['overview', 'logs', 'files', 'terminal'].map(serverPage),
    ];
    for (const [options, rules] of [
      [{}],
      [{ colorScheme: 'dark', viewport: { width: 360, height: 740 } }, ['color-contrast', 'button-name']],
    ]) {
      const page = await open(test, '', options);
      await complete(page);
      for (const hash of hashes) {
        await visit(page, hash);
        assert.deepEqual(
          [hash, ...(await page.locator('main [role=alert]').allTextContents()), ...(await accessibilityProblems(page, rules))],
          [hash],
        );
        assert.ok(await page.evaluate(() => document.documentElement.scrollWidth <= innerWidth), `${hash} is too wide`);
      }
    }
  });

  it('pages through a long list', async (test) => {
    const weights = Array.from({ length: 120 }, (_, index) => ({ role: `team-${index}`, weight: 2 }));
    await fetch(`http://${cluster.address}/weights`, { method: 'PUT', body: JSON.stringify(weights) });
    const page = await open(test, '#/roles?search=team');
    await click(page, 'button', 'Next');
    await shows(page, 'tbody tr:first-child', 'team-100');
    await shows(page, 'footer', '101–120 of 120');
  });

  it('takes an agent through a drain and a maintenance', async (test) => {
    const page = await open(test, '#/agents');
    await click(page, 'link', 'node-7');
    for (const [action, state, fields] of [
      ['Deactivate', 'Deactivated'],
      ['Drain', 'Drained', { grace: '1' }],
      ['Reactivate', 'Active'],
    ]) {
      await act(page, action, fields);
      await shows(page, '.title', state);
    }
    await act(page, 'Schedule maintenance');
    await visit(page, '#/maintenance');
    await act(page, 'Remove', {}, row(page, /node-7.*Scheduled/));
    await shows(page, '.empty', 'No maintenance');
    await act(page, 'Schedule maintenance', { 'Host name': 'node-7' });
    await act(page, 'Start', {}, row(page, /node-7.*Scheduled.*1 h/));
    await act(page, 'End', {}, row(page, 'Down'));
    await shows(page, '.empty', 'No maintenance');
    await click(page, 'link', 'Events');
    await click(page, 'link', 'Cluster');
    await shows(page, 'tr', 'node-7Removed');
  });

  it('removes a drained agent, but only after the confirmation', async (test) => {
    const agent = await cluster.agent('node-8', '--resources=cpus:1;mem:512;disk:1024');
    const page = await open(test, `#/agents/${agent.id}`);
    await act(page, 'Drain');
    for (const name of ['Remove', 'Cancel']) await click(page, 'button', name);
    await page.reload();
    await shows(page, '.title', 'Drained');
    await act(page, 'Remove');
    await click(page, 'link', 'Events');
    await click(page, 'link', 'Cluster');
    await shows(page, 'tr', /node-8(Gone|Removed)/);
  });
});
