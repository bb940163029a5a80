// The login to a closed cluster.

import { get, loadUser, logIn, toBase64, visitProvider } from '../lib/api.js';
import { h, replace } from '../lib/dom.js';
import { code, notice, problem } from '../parts/basics.js';
import { field, form } from '../parts/dialog.js';

function providerButton(provider) {
  const failure = h('div');
  const button = h('button.primary', { type: 'button' }, `Log in with ${new URL(provider).hostname}`);
  button.onclick = () => visitProvider().catch((error) => replace(failure, problem(error.message)));
  return [h('div', h('div.actions', button), failure), h('p.quiet', 'Or use a token or a password:')];
}

/** Shows the page until a login has succeeded. */
export async function askForLogin(reason) {
  // A local cluster does not have this endpoint.
  const { provider } = await get('login/methods').catch(() => ({}));
  const content = [
    h('img', { src: 'ui/icon.svg', alt: '', width: 44, height: 44 }),
    h('h1', 'Log in to Meseta'),
    reason && notice('warn', reason),
    ...(provider ? providerButton(provider) : []),
    field('Token or password', { name: 'secret', type: 'password', required: true, autocomplete: 'current-password' }),
    field('Principal', { name: 'principal', autocomplete: 'username', autocapitalize: 'off' }, 'Needed only with a password.'),
    !isSecureContext &&
      notice(
        'warn',
        'This connection is not encrypted. ',
        h('a', { href: location.href.replace('http:', 'https:') }, 'Use HTTPS'),
      ),
  ];
  const advice = h(
    'p.quiet',
    'No token? Run ',
    code('meseta ui'),
    ' on the host of a master. It prints a link that logs you in.',
  );
  // A link with a ticket differs from this page only after '#', so the browser does not load it by itself.
  addEventListener('hashchange', () => location.hash.includes('ticket=') && location.reload());
  document.title = 'Log in · Meseta';
  return new Promise((resolve) => {
    const login = form(content, h(provider ? 'button' : 'button.primary', 'Log in'), async ({ principal, secret }) => {
      await logIn(`Basic ${toBase64(`${principal}:${principal ? secret : secret.trim()}`)}`).catch((error) => {
        const reasons = {
          401: 'The token or password is wrong, or has expired.',
          429: 'Too many logins have failed. Try again later.',
        };
        throw new Error(reasons[error.status] ?? error.message);
      });
      await loadUser();
      resolve();
    });
    replace(document.body, h('main.login', h('div.card', login), advice));
    (provider ? login.querySelector('.primary') : login.elements.secret).focus();
  });
}
