// Reads the files of a task through the master.

import { API, hasSession, queryString, request } from './api.js';
import { h } from './dom.js';
import { endpoint, watch } from './live.js';

const RETRY_MS = 2000;

/** With the agent, the master also finds the sandbox of a task that it has forgotten. */
export const fileOf = (task, path) => ({ framework_id: task.framework_id, task_id: task.id, agent_id: task.agent_id, path });

export async function download(file) {
  const save = (href) => h('a', { href, download: file.path.split('/').pop() }).click();
  if (!hasSession()) return save(`${API}/sandbox/download${queryString(file)}`);
  // A link cannot send the session.
  const url = URL.createObjectURL(await (await request(`${API}/sandbox/download`, file)).blob());
  save(url);
  URL.revokeObjectURL(url);
}

/**
 * Reads the last `length` bytes of a file, and then what is appended: the stream of the page reports the size. Calls
 * `restart(offset)` before the first text and after each gap, `append(text)`, and `report(error)` after each attempt.
 */
export function tail(file, length, signal, { restart, append, report }) {
  let [size, offset, decoder, isReading] = [0];
  async function read() {
    do {
      if (size < offset) {
        offset = 0;
        append('\n\x1b[0;2;3mThe file was truncated.\x1b[0m\n');
      }
      if (offset === undefined || size - offset > Math.max(2 * length, 2 ** 20)) {
        [offset, decoder] = [Math.max(0, size - length), new TextDecoder()];
        restart(offset);
      }
      if (offset === size) return;
      const response = await request(
        `${API}/sandbox/read`,
        { ...file, offset, length: Math.min(size - offset, 2 ** 16) },
        { signal },
      );
      const chunk = await response.arrayBuffer();
      if (signal.aborted) return;
      const missing = Number(response.headers.get('X-File-Offset') ?? offset) - offset;
      if (missing > 0) append(`\n\x1b[0;2;3m${missing} bytes of the output are missing: the host no longer has them.\x1b[0m\n`);
      else if (!chunk.byteLength) return;
      offset += missing + chunk.byteLength;
      size = Math.max(size, offset);
      append(decoder.decode(chunk, { stream: true }));
    } while (offset !== size);
  }
  async function catchUp() {
    if (isReading) return;
    isReading = true;
    const error = await read().catch((error) => error);
    isReading = false;
    if (signal.aborted) return;
    report(error?.message);
    if (error) setTimeout(catchUp, RETRY_MS);
  }
  watch(endpoint(`/${API}/sandbox/read`, file), signal, (result) => {
    if (result.error) return report(result.error);
    size = result.size;
    catchUp();
  });
}
