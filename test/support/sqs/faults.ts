import type { SqsRule } from './gateway.js';

/** Drops the request or its response. */
export function lost(part: 'request' | 'answer'): SqsRule {
  return async (_call, pass) => {
    if (part === 'answer') await pass();
    return 'cut';
  };
}

/** The error for one failed entry of a batch. */
export interface EntryFailure {
  readonly Code: string;
  readonly SenderFault: boolean;
  readonly Message?: string;
}

/** Fails the entries at these indexes, and applies the others. */
export function entriesFail(places: readonly number[], failure: EntryFailure): SqsRule {
  return async ({ input }, pass) => {
    const { Entries = [] } = input;
    const failing = Entries.filter((_, place) => places.includes(place));
    const others = Entries.filter((_, place) => !places.includes(place));
    const answer = others.length > 0 ? await pass({ ...input, Entries: others }) : { status: 200, body: {} };
    const Failed = failing.map(({ Id }) => ({ Id, ...failure }));
    return { ...answer, body: { ...answer.body, Failed } };
  };
}

/** Responds with an error and applies nothing. */
export function refuses(status: number, code: string, message = 'No.'): SqsRule {
  return async () => ({ status, body: { __type: `com.amazonaws.sqs#${code}`, message } });
}
