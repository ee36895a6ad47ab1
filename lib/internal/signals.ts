const SIGNALS = ['SIGTERM', 'SIGINT'] as const;
/** `npm run` passes on a signal that the platform or the terminal has sent to this process too. */
const REPEAT_MS = 500;

export function isStopSignal(value: unknown): boolean {
  return SIGNALS.some((signal) => signal === value);
}

/** Calls `listener` for SIGTERM and SIGINT, but not for a quick repeat of the same signal. Returns a function that ends this. */
export function onStopSignals(listener: (signal: NodeJS.Signals) => void): () => void {
  const receivedAt = new Map<NodeJS.Signals, number>();
  const onSignal = (signal: NodeJS.Signals): void => {
    if (performance.now() - (receivedAt.get(signal) ?? -Infinity) < REPEAT_MS) return;
    receivedAt.set(signal, performance.now());
    listener(signal);
  };
  for (const signal of SIGNALS) process.on(signal, onSignal);
  return () => {
    for (const signal of SIGNALS) process.off(signal, onSignal);
  };
}
