import { existsSync, realpathSync } from 'node:fs';
import { availableParallelism } from 'node:os';
import { resolve } from 'node:path';
import { fileURLToPath } from 'node:url';
import * as v from 'valibot';
import { QueueConfigurationException } from '../../contract/index.js';
import {
  type EntriesOf,
  integer,
  must,
  parseOptions,
  positive,
  strictOptions,
} from '../../internal/options.js';
import type { ConnectionDirectory } from '../../queue/index.js';
import { callForChild, ChildPool } from '../../worker/index.js';
import type { IsolationOptions } from '../queue-module-options.js';
import { mainScript } from './pm2.js';

const PATH = 'KinetisQueueModule: isolation';

const isFile = (value: unknown): boolean =>
  value instanceof URL ? value.protocol === 'file:' : typeof value === 'string' && value !== '';

const OPTIONS = strictOptions({
  entry: v.optional(must('the path or the file URL of a compiled file', v.custom<string | URL>(isFile))),
  maxProcesses: v.optional(integer(1), availableParallelism),
  idleSeconds: v.optional(positive('seconds'), 60),
  maxJobsPerProcess: v.optional(integer(1)),
} satisfies EntriesOf<IsolationOptions>);

/** The pool starts no process, and does not look for its entry file, until an isolated job needs one. */
export function createChildPool(
  options: IsolationOptions | undefined,
  connections: ConnectionDirectory,
  isWorkerProcess: boolean,
): ChildPool {
  const {
    entry,
    maxJobsPerProcess = Infinity,
    ...limits
  } = parseOptions(PATH, OPTIONS, options ?? {}, QueueConfigurationException);
  let file: string | undefined;
  return new ChildPool({
    ...limits,
    maxJobsPerProcess,
    entry: () => (file ??= entryFile(entry, isWorkerProcess)),
    // The arguments of a web application are not the flags of a worker.
    args: isWorkerProcess ? mainScript().args : [],
    backend: (call) => callForChild(connections, call),
  });
}

function entryFile(given: string | URL | undefined, isWorkerProcess: boolean): string {
  const { path: main } = mainScript();
  const own = main === undefined ? null : findScript(main);
  if (given === undefined) {
    if (isWorkerProcess && own !== null) return own;
    throw new QueueConfigurationException(
      'Isolated jobs need a file that calls runWorker(), and this worker was not started from one. Add ' +
        "`isolation: { entry: 'dist/worker.js' }` to the options of KinetisQueueModule. In a test, use recordQueues().",
    );
  }
  const path = String(given).startsWith('file:') ? fileURLToPath(given) : resolve(String(given));
  const file = findScript(path);
  if (file === null) {
    throw new QueueConfigurationException(
      `${PATH}.entry is ${path}, which does not exist. Name the compiled file that calls runWorker().`,
    );
  }
  if (file !== own || isWorkerProcess) return file;
  throw new QueueConfigurationException(
    `${PATH}.entry is the file that started this application, so each child would start it again. Name a separate file ` +
      'that calls runWorker().',
  );
}

/** `node dist/worker` names no extension. Links are followed, so that a deploy cannot give the children another version. */
function findScript(path: string): string | null {
  const found = [`${path}.js`, path].find((each) => existsSync(each));
  return found === undefined ? null : realpathSync(found);
}
