// The commands of a producer or a worker, on the driver of any library.
import { payloadOf } from '../compare/payload.mjs';
import { SHAPES } from './shapes.mjs';

export const open = async (where, { driver, options }) => (await import(driver)).open(where, options);

let note;
let handled = 0;
let onHandled = () => {};

export const commands = {
  async prepare(_library, { shape, bytes }) {
    note = SHAPES[shape](bytes);
    return note.length;
  },

  async push(library, { count }) {
    for (let index = 0; index < count; index += 1) await library.push({ ...payloadOf(index), note });
  },

  async work(library, { concurrency, length }) {
    await library.work(concurrency, (payload) => {
      // The parent sees that the process has ended.
      if (payload.note.length !== length) process.exit(1);
      handled += 1;
      onHandled();
    });
  },

  async untilHandled(_library, { count }) {
    const { promise, resolve } = Promise.withResolvers();
    onHandled = () => handled >= count && resolve();
    onHandled();
    await promise;
    handled -= count;
  },

  close: (library) => library.close(),

  async cpuMicros() {
    const { user, system } = process.cpuUsage();
    return user + system;
  },
};
