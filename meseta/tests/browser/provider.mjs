// Logins of commands and browsers at a real identity provider.

import assert from 'node:assert/strict';
import { once } from 'node:events';
import { createServer } from 'node:http';
import { createRequire } from 'node:module';
import { after, before, describe, it } from 'node:test';
import { Cluster, REMOTE, accessibilityProblems, click, launchBrowser, openPage, shows } from './support.mjs';

const { default: Provider } = await import(createRequire(import.meta.url).resolve('oidc-provider'));

describe('a cluster with an identity provider', () => {
  const cluster = new Cluster();
  const server = createServer();
  let browser, authority, cautious;
  /** The person who logs in next, as SUBJECT/NAME. */
  let person;

  /** Serves the provider. In place of its pages for passwords and consent, it confirms `person`. */
  function serveProvider(issuer) {
    const button = (form, id) => `<!doctype html>${form}<button form="${id}">Continue</button>`;
    const provider = new Provider(issuer, {
      clients: [
        {
          client_id: 'meseta',
          client_secret: 'a+b:c',
          grant_types: ['authorization_code', 'urn:ietf:params:oauth:grant-type:device_code'],
          redirect_uris: [cluster, cautious].map(({ address }) => `http://${address}/`),
        },
      ],
      claims: { profile: ['preferred_username'], groups: ['groups'] },
      pkce: { required: () => true },
      features: {
        devInteractions: { enabled: false },
        deviceFlow: {
          enabled: true,
          userCodeConfirmSource: (context, form) => (context.body = button(form, 'op.deviceConfirmForm')),
          successSource: (context) => (context.body = 'Done'),
        },
      },
      findAccount: (_, sub) => ({
        accountId: sub,
        claims: () => ({ sub, preferred_username: person.split('/')[1], groups: ['lab'] }),
      }),
    });
    const serve = provider.callback();
    server.on('request', async (request, response) => {
      if (!request.url.startsWith('/interaction/')) return serve(request, response);
      const [accountId] = person.split('/');
      const grant = new provider.Grant({ accountId, clientId: 'meseta' });
      grant.addOIDCScope('openid profile groups');
      await provider.interactionFinished(request, response, { login: { accountId }, consent: { grantId: await grant.save() } });
    });
  }

  async function logIn(test, who, address = cluster.address) {
    person = who;
    const page = await openPage(test, browser, `http://${address}/#/agents`, REMOTE);
    await click(page, 'button', 'Log in with 127.0.0.1');
    return page;
  }

  before(async () => {
    await once(server.listen(0, '127.0.0.1'), 'listening');
    const issuer = `http://127.0.0.1:${server.address().port}`;
    const flags = [`--oidc_issuer=${issuer}`, '--oidc_client_secret=a+b:c'];
    const master = await cluster.master('master', ...flags, '--oidc_trusted_names');
    authority = await master.prints(/(--authority=\w+)\s/);
    cautious = await cluster.master('cautious', ...flags);
    await cautious.prints(/(--authority)/);
    serveProvider(issuer);
    await cluster.command('team', 'create', 'ml', '--groups=lab:deploy');
    browser = await launchBrowser();
  });
  after(() => Promise.all([browser?.close(), cluster.stop(), server.close()]));

  it('logs a command in and out, with the teams of its groups', async (test) => {
    await cluster.start('auth', 'login', cluster.address).prints(new RegExp(`add (${authority})`));
    person = '1/alice';
    const login = cluster.start('auth', 'login', cluster.address, authority);
    const page = await openPage(test, browser, await login.prints(/Open (\S+) in/));
    await click(page, 'button', 'Continue');
    await login.prints(/(logged in as alice until)/);
    await cluster.start('auth', 'can-i', 'manage_tokens').prints(/(needs the role admin)/);
    assert.match(await cluster.command('auth', 'user', 'list'), /alice.*ml/);
    assert.match(await cluster.command('auth', 'token', 'list'), /alice +framework +in 6days/);
    await cluster.start('auth', 'logout').prints(/(its token is revoked)/);
    assert.doesNotMatch(await cluster.command('auth', 'token', 'list'), /alice/);
  });

  it('binds a user to one person, until the user is removed', async (test) => {
    const page = await logIn(test, '2/bob');
    await shows(page, 'h1', 'Hosts');
    assert.doesNotMatch(page.url(), /code=/);
    await shows(await logIn(test, '3/bob'), 'form', 'has this name already');
    await shows(await logIn(test, '3/daemon'), 'form', 'belongs to a program');
    await cluster.command('auth', 'user', 'rm', 'bob');
    await shows(page, 'h1', 'Log in');
    assert.deepEqual(await accessibilityProblems(page), []);
    await shows(await logIn(test, '2/robert'), 'form', 'was removed');
  });

  it('separates names that people may have chosen', async (test) => {
    await shows(await logIn(test, '3/daemon', cautious.address), 'body', 'daemon@oidc');
  });

  it('rejects a code that another browser has requested', async (test) => {
    const page = await openPage(test, browser, `http://${cluster.address}/?code=a&state=b`, REMOTE);
    await shows(page, 'form', 'not started here');
  });
});
