// Runs a shell in the container of a task, with the calls of Mesos's agent API, which the master relays.

import { API, call, post, request, toBase64 } from './api.js';

const PATH = `${API}/agents/containers`;
/** Without a locale, bash drops all letters outside of ASCII. */
const COMMAND = 'export LANG="${LANG:-C.UTF-8}"; if command -v bash >/dev/null; then exec bash; else exec sh; fi';
/** Pasted text is split into records, and these into requests of about this length. */
const [CHUNK, BODY_LENGTH] = [/.{1,2048}/gsu, 16_384];

const record = (message) => {
  const json = JSON.stringify(call('ATTACH_CONTAINER_INPUT', message));
  return `${new TextEncoder().encode(json).length}\n${json}`;
};

/** Returns the messages of a stream in RecordIO format. They are ASCII, so that lengths in bytes are those of texts. */
async function* records(response) {
  const reader = response.body.pipeThrough(new TextDecoderStream('latin1')).getReader();
  for (let text = ''; ;) {
    const start = text.indexOf('\n') + 1;
    const end = start + Number(text.slice(0, start));
    if (start > 0 && end <= text.length) {
      yield JSON.parse(text.slice(start, end));
      text = text.slice(end);
      continue;
    }
    const { done, value } = await reader.read();
    if (done) return;
    text += value;
  }
}

export class Shell {
  queue = [];
  /** Input waits for the start of the shell, and for the previous request. */
  isBusy = true;

  /** The shell is killed when the signal aborts. */
  constructor(task, signal, onError) {
    const parent = task.definition.statuses.findLast((status) => status.container_status?.container_id)?.container_status
      .container_id;
    this.container_id = { value: `web-${crypto.getRandomValues(new Uint32Array(2)).join('-')}`, parent };
    Object.assign(this, { agent: { agent_id: task.agent_id }, signal, onError });
  }

  /** Calls `print` with the output until the shell ends. */
  async run(window_size, print) {
    if (!this.container_id.parent) throw new Error('The host has not reported the container of this task.');
    const launch = call('LAUNCH_NESTED_CONTAINER_SESSION', {
      container_id: this.container_id,
      command: {
        shell: true,
        value: COMMAND,
        environment: {
          variables: [
            { name: 'TERM', value: 'xterm-256color' },
            { name: 'COLORFGBG', value: '15;0' },
          ],
        },
      },
      container: { type: 'MESOS', tty_info: { window_size } },
    });
    const response = await post(PATH, launch, this.agent, this.signal);
    this.flush();
    const decoder = new TextDecoder();
    for await (const { data } of records(response)) {
      if (data)
        print(
          decoder.decode(
            Uint8Array.from(atob(data.data), (byte) => byte.charCodeAt(0)),
            { stream: true },
          ),
        );
    }
  }

  type(text) {
    for (const chunk of text.match(CHUNK) ?? []) this.send({ type: 'DATA', data: { type: 'STDIN', data: toBase64(chunk) } });
  }

  resize(window_size) {
    this.send({ type: 'CONTROL', control: { type: 'TTY_INFO', tty_info: { window_size } } });
  }

  send(process_io) {
    this.queue.push(record({ type: 'PROCESS_IO', process_io }));
    if (!this.isBusy) this.flush();
  }

  async flush() {
    this.isBusy = true;
    const headers = {
      'Content-Type': 'application/recordio',
      'Message-Content-Type': 'application/json',
      Accept: 'application/json',
    };
    while (this.queue.length) {
      let body = record({ type: 'CONTAINER_ID', container_id: this.container_id });
      while (this.queue.length && body.length < BODY_LENGTH) body += this.queue.shift();
      await request(PATH, this.agent, { method: 'POST', headers, body, signal: this.signal }).catch((error) => {
        // The rest of a command must not run without its start.
        this.queue.length = 0;
        this.onError(error);
      });
    }
    this.isBusy = false;
  }
}
