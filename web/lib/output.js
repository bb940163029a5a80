// Follows the output streams of several tasks, and merges their lines by the times that the agents have recorded.

import { API, request } from './api.js';
import { bytes, sum } from './format.js';
import { Lines } from './lines.js';
import { fileOf } from './sandbox.js';

const POLL_MS = 1000;
/** Time that each open log adds to the pause, so that a page makes about ten requests per second at most. */
const POLL_MS_PER_TASK = 100;
const RETRY_MS = 5000;
/** A browser has six connections to the master, and the rest of the page needs some of them. */
const MAX_REQUESTS = 3;
/** Converts the size that the viewer wants to a number of lines. */
const BYTES_PER_LINE = 64;
/** Number of parts that are read in a row. A log that is still behind after them skips to its last lines. */
const MAX_PARTS = 16;
/** Characters that are retained of each stream, however many tasks share the memory. */
const MIN_CAPACITY = 2 ** 15;
const NEWLINE = 10;

const sleep = (milliseconds) => new Promise((resolve) => setTimeout(resolve, milliseconds));
export const taskKey = (task) => `${task.framework_id}/${task.id}`;

/** The output of one task. */
class TaskOutput {
  streams = {};
  cursor = {};
  pieces = 0;
  isOpen = true;
  hasStarted = false;

  constructor(task, streams) {
    this.task = task;
    for (const name of streams) {
      this.streams[name] = { lines: new Lines(0, 0), decoder: new TextDecoder() };
      this.cursor[name] = 0;
    }
  }

  append(stream, text, time) {
    // The clock of an agent can be set back, but the lines of a task must stay in order.
    this.at = Math.max(this.at ?? 0, (time ?? 0) / 1e9);
    this.streams[stream].lines.append(text, { task: this.task, stream, at: this.at, piece: this.pieces++ });
  }

  remark(stream, text) {
    this.append(stream, `${this.streams[stream].lines.rest ? '\n' : ''}\x1b[0;2;3m${text}\x1b[0m\n`);
  }

  /** Adds a response of the master: a line of JSON, and then the bytes. Returns that JSON. */
  receive(body, capacity) {
    let position = body.indexOf(NEWLINE) + 1;
    const part = JSON.parse(new TextDecoder().decode(body.subarray(0, position)));
    for (const [name, { lines }] of Object.entries(this.streams)) {
      const received = sum(part.pieces.filter(({ stream }) => stream === name).map(({ length }) => length));
      const skipped = part.next[name] - received - this.cursor[name];
      lines.capacity = capacity;
      lines.isCut ||= skipped > 0;
      if (skipped > 0 && this.hasStarted) this.remark(name, `${bytes(skipped)} were skipped to keep up with the task.`);
    }
    for (const { stream, length, time, missing } of part.pieces) {
      if (missing) {
        this.remark(stream, `${bytes(length)} of the output are missing: the host no longer has them.`);
        continue;
      }
      this.append(
        stream,
        this.streams[stream].decoder.decode(body.subarray(position, position + length), { stream: true }),
        time,
      );
      position += length;
    }
    this.cursor = part.next;
    this.hasStarted = true;
    return part;
  }
}

/** The lines of some tasks. It starts with about `length` bytes, and calls `report(error)` after each change. */
export class MergedOutput {
  outputs = new Map();
  requests = new Set();

  constructor(streams, length, signal, report) {
    Object.assign(this, { streams, length, signal, report });
  }

  get buffers() {
    return [...this.outputs.values()].flatMap(({ streams }) => Object.values(streams).map(({ lines }) => lines));
  }

  get isCut() {
    return this.buffers.some(({ isCut }) => isCut);
  }

  all() {
    const order = ({ origin: one }, { origin: other }) => one.at - other.at || one.piece - other.piece;
    return this.buffers.flatMap((lines) => lines.all()).sort(order);
  }

  /** Follows these tasks from now on, and forgets all others. */
  follow(tasks) {
    const previous = this.outputs;
    this.outputs = new Map();
    for (const task of tasks) {
      const known = previous.get(taskKey(task));
      // The master can report a task before its job does. Its lines are then read again, with the job's label.
      const output = known && known.task.label === task.label ? known : new TaskOutput(task, this.streams);
      output.task = task;
      this.outputs.set(taskKey(task), output);
    }
    for (const [key, output] of this.outputs) if (previous.get(key) !== output) this.poll(output);
    if (!tasks.length) this.report('No task has started yet.');
  }

  async read(output, skipsAhead) {
    while (this.requests.size >= MAX_REQUESTS) await Promise.race(this.requests);
    const share = Math.ceil(this.length / Math.max(1, this.outputs.size));
    const parameters = { ...fileOf(output.task), ...output.cursor, tail: skipsAhead ? Math.ceil(share / BYTES_PER_LINE) : null };
    const body = request(`${API}/sandbox/output`, parameters, { signal: this.signal }).then((response) => response.arrayBuffer());
    const settled = Promise.allSettled([body]).then(() => this.requests.delete(settled));
    this.requests.add(settled);
    return output.receive(new Uint8Array(await body), Math.max(MIN_CAPACITY, 2 * share));
  }

  /** Reads the new output of a task. Returns whether there was any. */
  async catchUp(output) {
    const before = output.pieces;
    const hadEnded = output.task.ended;
    let part = await this.read(output, !output.hasStarted || output.isBehind);
    for (let parts = 1; part.more && parts < MAX_PARTS; parts++) part = await this.read(output, false);
    output.isBehind = part.more;
    output.isOpen = part.more || part.state === 'open' || (part.state === 'unrecorded' && !hadEnded);
    if (!output.isOpen && part.state === 'interrupted') output.remark(this.streams[0], 'The last output may be missing.');
    return output.pieces > before;
  }

  async poll(output) {
    while (output.isOpen && !this.signal.aborted && this.outputs.get(taskKey(output.task)) === output) {
      const open = [...this.outputs.values()].filter(({ isOpen }) => isOpen).length;
      let pause = Math.max(POLL_MS, POLL_MS_PER_TASK * open);
      if (!document.hidden) {
        let hasChanged = !output.hasStarted || Boolean(output.failure);
        try {
          hasChanged = (await this.catchUp(output)) || hasChanged;
          output.failure = null;
        } catch (error) {
          const isFinal = [403, 404, 410].includes(error.status);
          if (output.failure) pause += RETRY_MS;
          output.failure = `${output.task.id}: ${error.message}`;
          output.isOpen = !(isFinal && output.task.ended);
          hasChanged = true;
        }
        if (hasChanged && !this.signal.aborted) this.report(this.failure());
      }
      await sleep(pause);
    }
  }

  failure() {
    const [first, ...others] = [...this.outputs.values()].map(({ failure }) => failure).filter(Boolean);
    return others.length ? `The output of ${others.length + 1} tasks is not available. ${first}` : first;
  }
}
