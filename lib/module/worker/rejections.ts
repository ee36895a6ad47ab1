import { keepJobOwners } from '../../worker/index.js';

const EVENT = 'unhandledRejection';
/** One process can call `runWorker()` several times. */
const ownListeners = new WeakSet<object>();

/**
 * Calls `report` for each unhandled rejection that would otherwise end the process. Any other listener, such as Sentry's, keeps
 * Node from ending it, and so decides what happens. Returns a function that stops the listening.
 */
export function onFatalRejection(report: NodeJS.UnhandledRejectionListener): () => void {
  if (isToleratedByNode()) return () => undefined;
  const listener: NodeJS.UnhandledRejectionListener = (error, promise) => {
    if (process.listeners(EVENT).every((each) => ownListeners.has(each))) report(error, promise);
  };
  keepJobOwners();
  ownListeners.add(listener);
  // A listener that was added with `once()` is gone after its call.
  process.prependListener(EVENT, listener);
  return () => void process.off(EVENT, listener);
}

function isToleratedByNode(): boolean {
  const flags = [process.env['NODE_OPTIONS'], ...process.execArgv].join(' ');
  const mode = [...flags.matchAll(/--unhandled[-_]rejections[= ]"?(\w+)/g)].at(-1)?.[1];
  return mode === 'warn' || mode === 'none';
}
