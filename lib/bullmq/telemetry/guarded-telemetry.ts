import type { ContextManager, Span, Telemetry } from './telemetry-types.js';

/** Returns an adapter that reports its errors, so that they fail no call and no job, and never stop a worker. */
export function guardedTelemetry(
  { tracer, contextManager }: Telemetry,
  onError: (error: unknown) => void,
): Telemetry {
  function tried<T>(call: () => T): T | undefined {
    try {
      return call();
    } catch (error) {
      onError(error);
      return undefined;
    }
  }

  const guardedSpan = (span: Span | undefined): Span => ({
    setSpanOnContext: (context) => tried(() => span?.setSpanOnContext(context)) ?? context,
    setAttribute: (...args) => tried(() => span?.setAttribute(...args)),
    setAttributes: (...args) => tried(() => span?.setAttributes(...args)),
    addEvent: (...args) => tried(() => span?.addEvent(...args)),
    recordException: (...args) => tried(() => span?.recordException(...args)),
    end: () => tried(() => span?.end()),
  });

  const within: ContextManager['with'] = (context, work) => {
    let hasStarted = false;
    try {
      return contextManager.with(context, () => {
        hasStarted = true;
        return work();
      });
    } catch (error) {
      if (hasStarted) throw error;
      onError(error);
      return work();
    }
  };

  return {
    tracer: { startSpan: (...args) => guardedSpan(tried(() => tracer.startSpan(...args))) },
    contextManager: {
      with: within,
      active: () => tried(() => contextManager.active()),
      getMetadata: (context) => tried(() => contextManager.getMetadata(context)) ?? '',
      // Its caller handles the error, which could quote the job's baggage.
      fromMetadata: (...args) => contextManager.fromMetadata(...args),
    },
  };
}
