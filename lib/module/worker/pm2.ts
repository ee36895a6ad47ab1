// What a worker needs to know if PM2 has started it.

/** PM2 runs one of these files, which then loads the application's. */
const PM2_WRAPPER = /[\\/]ProcessContainer(Fork)?(Bun)?\.js$/;
const DEFAULT_KILL_TIMEOUT_MS = 1_600;

/** The file that started this process, and its arguments. Under PM2, `process.argv` has neither. */
export function mainScript(): { readonly path: string | undefined; readonly args: string[] } {
  const [, path, ...args] = process.argv;
  const { pm_exec_path: script, args: given = '' } = process.env;
  if (script === undefined || !PM2_WRAPPER.test(path ?? '')) return { path, args };
  // In fork mode, the arguments are right, and the wrapper can run TypeScript for a child too.
  if (/Fork(Bun)?\.js$/.test(path ?? '')) return { path: /\.tsx?$/.test(script) ? path : script, args };
  // In cluster mode, the arguments of `pm2-runtime` come first. The variable has the application's, joined by commas.
  const first = [...args, ''].findIndex((_, index) => args.slice(index).join() === given);
  return { path: script, args: args.slice(Math.max(first, 0)) };
}

/** PM2 sets this variable whatever the interpreter is. */
export function isUnderPm2(): boolean {
  return process.env['pm_id'] !== undefined;
}

/** They share one listener of the process, because Node warns of more than ten. */
const listeners = new Set<() => void>();
let hasMessage = false;

function onMessage(message: unknown): void {
  if (message !== 'shutdown') return;
  hasMessage = true;
  for (const listener of listeners) listener();
}

/** With `shutdown_with_message`, PM2 sends a message instead of a signal. Returns a function that stops the listening. */
export function onShutdownMessage(listener: () => void): () => void {
  if (listeners.size === 0) process.on('message', onMessage);
  listeners.add(listener);
  return () => {
    listeners.delete(listener);
    if (listeners.size > 0) return;
    process.off('message', onMessage);
    hasMessage = false;
  };
}

/** Tells a listener that was added later of a message that an earlier one has got. */
export function hasShutdownMessage(): boolean {
  return hasMessage;
}

/** How long PM2 waits for a stopping process before it kills it. It is Infinity without PM2. */
export function killTimeoutSeconds(): number {
  if (!isUnderPm2()) return Infinity;
  const { kill_timeout: own, PM2_KILL_TIMEOUT: general } = process.env;
  return (Number(own) || Number(general) || DEFAULT_KILL_TIMEOUT_MS) / 1_000;
}
