// Submits a new job, or a new version of a job. The scheduler checks and plans the file while it is being typed.

import { API, get, post, user } from '../lib/api.js';
import { debounce, h, update } from '../lib/dom.js';
import { count, number, sentence, words } from '../lib/format.js';
import { exact, statusOf } from '../lib/jobs.js';
import { address } from '../lib/routes.js';
import { button, card, code, facts, heading, link, live, notice, problem, withTimes } from '../parts/basics.js';
import { form, toast } from '../parts/dialog.js';
import { additions, diff } from '../parts/diff.js';
import { detachField, detachments } from '../parts/job-actions.js';
import { sourceEditor } from '../parts/source.js';
import { estimatedStart } from '../parts/why.js';

const KINDS = ['service', 'batch', 'scheduled'];
const TYPING_PAUSE_MS = 400;
const MAX_FILE_BYTES = 2 ** 20;
const MAX_HOSTS = 6;

const ask = async (verb, body) => (await post(`${API}/jobs/${verb}`, body)).json();
const effectsOf = ({ name, exists, changes }) => JSON.stringify([name, exists, changes]);

/** Returns the job in a text with its plan, or else the problems of the text. */
async function review(text, consent) {
  try {
    const { job, problems } = await ask('parse', { text });
    return { job, problems, plan: job && (await ask('plan', { job, ...consent })) };
  } catch (error) {
    const isTemporary = error.status < 400 || error.status >= 429;
    return { problems: [{ message: error.message, isTemporary }], isConflict: error.status === 409 };
  }
}

function hosts(placements) {
  const all = Object.entries(placements).map(([host, tasks]) => (tasks > 1 ? `${host} (${number(tasks)})` : host));
  return all.slice(0, MAX_HOSTS).join(', ') + (all.length > MAX_HOSTS ? ` and ${number(all.length - MAX_HOSTS)} more` : '');
}

/** Shows a plan. `edited` is the name of the job with which the editor was opened. */
function planView({ job, plan }, edited) {
  const name = h('b', plan.name);
  if (plan.exists && !plan.changes.length) return h('p', 'No changes: ', name, ' already runs as this file describes.');
  const tasks = (amount) => amount > 0 && count(amount, 'task');
  return [
    h('p', plan.exists ? 'Updates the job ' : 'Starts the job ', name, '.'),
    plan.exists && plan.name !== edited && notice('warn', 'A job with this name exists. To keep it, choose another name.'),
    edited && plan.name !== edited && notice('warn', `The name has changed, so the job ${edited} stays as it is.`),
    diff(plan.exists ? plan.changes : additions(job)),
    facts({
      Starts: tasks(plan.start),
      Stops: tasks(plan.stop),
      Keeps: tasks(plan.keep),
      Hosts: hosts(plan.placements),
      'Estimated start': !plan.fits && plan.queue && estimatedStart(plan.queue),
    }),
    plan.message && notice(plan.fits ? 'info' : 'warn', withTimes(sentence(plan.message))),
  ];
}

function fileButton(editor) {
  const input = h('input', { type: 'file', accept: '.toml,.json' });
  input.onchange = async () => {
    const [file] = input.files;
    if (file?.size > MAX_FILE_BYTES) toast(`${file.name} is too large for a job file.`);
    else await file?.text().then(editor.setText, (error) => toast(error.message));
    input.value = '';
  };
  return button('Open a file', () => input.click());
}

/** Returns the editor beside its plan. `original` has the text to start with, and the name and version of an existing job. */
function workbench(page, draftName, original) {
  const draftKey = `meseta.draft/${user.principal}/${draftName}`;
  const draft = JSON.parse(sessionStorage.getItem(draftKey)) ?? { ...original };
  const result = h('div.plan', { 'aria-live': 'polite' });
  const submitButton = h('button.primary', 'Submit');
  const resetButton = button('Discard changes', () => {
    sessionStorage.removeItem(draftKey);
    location.reload();
  });
  const detachment = h('div');
  const consent = () => detachments(detachment.querySelector('input')?.value);
  let shown;
  let token;

  const problemView = ({ message, remedy, place, isTemporary }) =>
    problem([
      h('b', sentence(message)),
      remedy && h('p.remedy', remedy),
      place &&
        h(
          'p',
          button(`Go to line ${place.line}`, () => editor.select(place)),
        ),
      isTemporary && h('p', button('Try again', check)),
    ]);
  async function check() {
    const { text } = draft;
    const outcome = await review(text, consent());
    if (text !== draft.text) return null;
    shown = outcome;
    if (shown.isConflict && !detachment.firstChild) detachment.append(detachField());
    editor.mark(shown.problems.map(({ place }) => place?.line));
    update(result, shown.problems.map(problemView), shown.plan && planView(shown, original.name));
    result.ariaBusy = null;
    submitButton.disabled = !shown.plan || (shown.plan.exists && !shown.plan.changes.length);
    return outcome;
  }
  async function submit() {
    const approved = effectsOf(shown.plan);
    const current = await check();
    if (!current?.plan) return;
    if (effectsOf(current.plan) !== approved) throw new Error('The job has changed in the meantime. Review the new plan.');
    const { name, version, warning } = await ask('submit', { job: current.job, token, ...consent() });
    sessionStorage.removeItem(draftKey);
    toast(`Version ${version} of ${name} is submitted. ${sentence(warning ?? '')}`);
    if (!page.signal.aborted) location.assign(address(['jobs', name]));
  }
  const checkSoon = debounce(check, TYPING_PAUSE_MS);
  detachment.oninput = checkSoon;
  const editor = sourceEditor('Job file', (text) => {
    draft.text = text;
    // With the same token, a second attempt after a lost response does not run a batch job twice.
    token = crypto.getRandomValues(new Uint32Array(3)).join('-');
    result.ariaBusy = 'true';
    submitButton.disabled = true;
    resetButton.disabled = text === original.text;
    checkSoon();
    if (text === original.text) sessionStorage.removeItem(draftKey);
    else sessionStorage.setItem(draftKey, JSON.stringify(draft));
  });
  editor.setText(draft.text);

  const outdated = ({ version }) =>
    version !== draft.version &&
    notice(
      'warn',
      `This file is based on version ${draft.version}, but the job now has version ${version}. Submitting the file undoes the newer changes.`,
    );
  const cancel = h('a.button', { href: address(original.name ? ['jobs', original.name] : ['jobs']) }, 'Cancel');
  return [
    original.name && live(page, [statusOf(original.name)], outdated),
    h(
      'div.workbench',
      card('Job file', editor.element, h('div.actions', resetButton, fileButton(editor))),
      card('Plan', form([result, detachment], [cancel, submitButton], submit)),
    ),
  ];
}

export async function index(page) {
  const type = KINDS.includes(page.parameters.type) ? page.parameters.type : KINDS[0];
  const template = await get(`${API}/jobs/template`, { type });
  const tab = (kind) =>
    h('a', { href: address(page.path, { type: kind }), 'aria-current': kind === type && 'page' }, words(kind));
  const text = ['Change an example, or paste your own file. To submit for a team, write the name as ', code('NAME@TEAM'), '.'];
  return [
    heading('New job', { text }),
    h('nav.tabs', { 'aria-label': 'Examples' }, KINDS.map(tab)),
    workbench(page, `new/${type}`, template),
  ];
}

export async function detail(page, ...path) {
  const wanted = { name: exact(path.join('/')) };
  const { name, version } = await get(`${API}/jobs/summary`, wanted);
  const { text } = await get(`${API}/jobs/file`, wanted);
  return [
    heading(`Edit ${name}`, { text: ['Nothing changes for ', link(['jobs', name], name), ' until you submit the file.'] }),
    workbench(page, `job/${name}`, { text, name, version }),
  ];
}
