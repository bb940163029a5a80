// The only stream of a page: results of all its queries, and their changes. The master's side is master/src/edge/web/live.rs.

import { request } from './api.js';

/** The master sends a heartbeat every five seconds. */
const SILENCE_MS = 15_000;
const MAX_RETRY_MS = 5000;

/** Query, listeners and last result, by the text of the query. */
const topics = new Map();
let stream;
let timer;
let failures = 0;

/** Reports 'change' with the error of the stream as the detail, or with null once it works. */
export const connection = new EventTarget();

function keyOf(query) {
  const sorted = (object) =>
    Object.fromEntries(
      Object.entries(object)
        .filter(([, value]) => value != null && value !== '')
        .sort(),
    );
  return JSON.stringify(query, (_, value) => (value?.constructor === Object ? sorted(value) : value));
}

/** Returns the query for the response of another endpoint. */
export const endpoint = (path, parameters) => ({ view: 'endpoint', path, parameters });

/** Calls a listener with each result of a query until the signal aborts. A failed query has the result { error, status }. */
export function watch(query, signal, listener) {
  if (signal.aborted) return;
  const key = keyOf(query);
  if (!topics.has(key)) topics.set(key, { listeners: new Set() });
  const topic = topics.get(key);
  topic.listeners.add(listener);
  signal.addEventListener('abort', () => {
    topic.listeners.delete(listener);
    schedule(0);
  });
  schedule(0);
  if (topic.result) listener(topic.result);
}

/**
 * Returns a new result of a query, for decisions that a page makes only once. The results of `watch` are shared with
 * other pages, and can be seconds old.
 */
export function first(query, signal) {
  const nextSignal = successiveSignals(signal);
  const [nonce] = crypto.getRandomValues(new Uint32Array(1));
  return new Promise((resolve) =>
    watch({ ...query, nonce }, nextSignal(), (result) => {
      nextSignal();
      // The parts of the page that watch the same query start with this result.
      if (!topics.has(keyOf(query))) topics.set(keyOf(query), { listeners: new Set(), result });
      resolve(result);
    }),
  );
}

/** Returns a function that aborts its previous signal and returns a new one, which also ends with `parent`. */
export function successiveSignals(parent) {
  let controller;
  parent?.addEventListener('abort', () => controller?.abort());
  return () => {
    controller?.abort();
    controller = new AbortController();
    return parent?.aborted ? parent : controller.signal;
  };
}

function schedule(milliseconds) {
  clearTimeout(timer);
  timer = setTimeout(connect, milliseconds);
}

/** Opens the stream for the current queries. This happens by itself, but only after the browser has drawn the page. */
export async function connect() {
  for (const [key, topic] of topics) if (!topic.listeners.size) topics.delete(key);
  // Browsers have six connections to a host for all their tabs, so hidden tabs must not hold one.
  const queries = document.hidden || !topics.size ? undefined : `[${[...topics.keys()]}]`;
  if (stream?.queries === queries) return;
  stream?.controller.abort();
  const own = (stream = queries && { queries, controller: new AbortController() });
  if (!own) return;
  const error = await read(own).catch((error) => error);
  if (stream !== own) return;
  own.controller.abort();
  stream = undefined;
  if (failures > 0 || error?.status) connection.dispatchEvent(new CustomEvent('change', { detail: error ?? {} }));
  schedule(Math.min(MAX_RETRY_MS, 200 * 2 ** failures++));
}

async function read({ queries, controller }) {
  const inTime = (promise) => {
    const silence = setTimeout(() => controller.abort(), SILENCE_MS);
    return promise.finally(() => clearTimeout(silence));
  };
  const response = await inTime(request('ui/api/watch', { queries }, { signal: controller.signal }));
  const reader = response.body.pipeThrough(new TextDecoderStream()).getReader();
  connection.dispatchEvent(new CustomEvent('change'));
  failures = 0;
  for (let rest = ''; ;) {
    const { done, value } = await inTime(reader.read());
    if (done || controller.signal.aborted) return;
    const lines = (rest + value).split('\n');
    rest = lines.pop();
    for (const line of lines) if (line) receive(JSON.parse(line));
  }
}

function receive({ query, value, patch = [[[], value]] }) {
  const topic = topics.get(keyOf(query));
  // A new stream repeats the results of the queries that remain.
  if (!topic || (value && JSON.stringify(value) === JSON.stringify(topic.result))) return;
  // Results never change: an open dialog refers to its row, whose place another task may take.
  if (!value) topic.result = structuredClone(topic.result);
  for (const [path, ...part] of patch) {
    const names = ['result', ...path];
    // Frameworks choose the names of resources.
    if (names.includes('__proto__')) continue;
    const last = names.pop();
    const parent = names.reduce((object, name) => object[name], topic);
    if (part.length) parent[last] = part[0];
    else delete parent[last];
  }
  for (const listener of [...topic.listeners]) queueMicrotask(() => listener(topic.result));
}

document.addEventListener('visibilitychange', connect);
