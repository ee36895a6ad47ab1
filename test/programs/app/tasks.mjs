// What a job can do. Each task imports its own library, so that the others do not count towards a memory limit.
import { once } from 'node:events';
import { finished } from 'node:stream/promises';
import { mayProceed, note, waitToProceed } from './notes.mjs';
import * as programs from './programs.mjs';

const MB = 1_024 * 1_024;
const leaked = [];
let pool;

function compute(ms) {
  const end = performance.now() + ms;
  while (performance.now() < end);
}

export function nothing() {}

export function wait() {
  return waitToProceed();
}

export function block() {
  note('block');
  compute(Infinity);
}

export function hang() {
  note('hang');
  return new Promise(() => {});
}

export function leakBuffer({ megabytes }) {
  leaked.push(Buffer.alloc(megabytes * MB, 1));
  // The memory is only measured at intervals, and only during a job.
  compute(100);
}

export function leakHeap({ megabytes }) {
  // Each number takes eight bytes.
  for (let count = 0; count < megabytes * 16; count++) leaked.push(Array(MB / 16 / 8).fill(0.5));
}

export async function streamRows({ rows, msPerRow }) {
  const [{ Pool }, { default: QueryStream }] = await Promise.all([import('pg'), import('pg-query-stream')]);
  pool ??= new Pool({ connectionString: process.env.DB_URL, max: 1, idleTimeoutMillis: 0 });
  const client = await pool.connect();
  const stream = client.query(new QueryStream('select generate_series(1, $1)', [rows], { batchSize: 1_000 }));
  let handled = 0;
  stream.on('data', () => {
    compute(msPerRow);
    handled += 1;
  });
  await finished(stream);
  client.release();
  return { handled, connection: client.processID };
}

export async function renderImage({ megabytes }) {
  const { default: sharp } = await import('sharp');
  const create = { width: 1_024, height: Math.ceil(megabytes * 256), channels: 4, background: 'teal' };
  return sharp({ create }).raw().toBuffer();
}

export async function upload({ megabytes, url }) {
  const { default: axios } = await import('axios');
  await axios.put(url, Buffer.alloc(megabytes * MB, 1), { proxy: false });
}

export async function returnNodes({ siblings }) {
  const { parseDocument } = await import('htmlparser2');
  return parseDocument('<p>A row</p>'.repeat(siblings)).children;
}

export async function throwNodes(data) {
  const [node] = await returnNodes(data);
  throw Object.assign(new SyntaxError('Unexpected element'), { code: 'UNEXPECTED_ELEMENT', node });
}

export async function reportRows({ rows, awaits }, { delivery }) {
  for (let row = 1; row <= rows; row++) {
    delivery.log(`row ${row}`);
    const stored = delivery.progress({ row });
    if (awaits) await stored;
  }
}

/** Writes a line to stdout and to stderr, and stops in the middle until the test proceeds. */
export async function print({ half }) {
  const write = (text) =>
    Promise.all([process.stdout, process.stderr].map((to) => to.write(text) || once(to, 'drain')));
  await write(half);
  note('half-printed');
  await waitToProceed();
  await write(`${half}\n`);
}

/** The program works until it is stopped. If the test has proceeded before the start, it ends at once. */
export async function runProgram({ program }) {
  const { ended } = await Reflect.get(programs, program)(mayProceed() ? 0.1 : 600);
  note('program-started');
  await ended;
}

/** Starts every program, and does not stop them. */
export async function startPrograms() {
  const start = async (program) => void (await program(600)).ended.catch(() => {});
  await Promise.all(Object.values(programs).map(start));
  note('programs-started');
}

export async function recordSpan() {
  const { trace } = await import('@opentelemetry/api');
  trace.getTracer('app').startSpan('render').end();
}

export function push(_data, { pushJob }) {
  return pushJob();
}
