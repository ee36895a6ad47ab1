// A run without faults lists the requests of a story. Each kind of fault then hits each of them, in a run of its own.
// If a crash leaves work to a timer, a second fault hits each request of that repair.
import { broken, type Ledger, type Request } from '../ledger.js';
import type { Plan } from '../plan.js';
import { simulate } from '../simulate.js';
import { noteCalls, noteHits } from './coverage.js';
import { FAULTS } from './faults.js';
import { momentsIn } from './moments.js';
import { STORIES, type Story } from './stories.js';

/** Every worker trims the history, whatever its jobs do. */
const TRIMMING = /trim|^(list(Excess|Places|Outcomes|OldestOutcomes)?|removeExpired|count(Outcomes)?)\(\)$/;

/** A kind of fault and the number of its request, as in `refuse@57`. */
type Hit = string;

export interface Case {
  /** As in `sleeping/cancel/broker/kill-after@57/refuse@130`. */
  name: string;
  plan: Plan;
  ledger: Ledger;
}

/** Of the cases with a fault, a sweep runs those whose place leaves this remainder. */
export interface Share {
  every: number;
  remainder: number;
}

export function parseCase(name: string): { story: Story; hits: Hit[] } {
  const parts = name.split('/');
  const [story, hits] = [STORIES.find((each) => each.name === parts.slice(0, 3).join('/')), parts.slice(3)];
  if (story && hits.every((hit) => hit.match(/^(.+)@\d+$/)?.[1] in FAULTS)) return { story, hits };
  throw new Error(
    '--case must be a name that the sweep has printed, such as sleeping/cancel/broker/refuse@57.',
  );
}

export async function runCase(story: Story, hits: Hit[], options = {}): Promise<Case> {
  const aimed = hits.map((hit) => hit.split('@')).map(([kind, number]) => [number, FAULTS[kind].fault]);
  const plan = { ...story.plan, hits: Object.fromEntries(aimed) };
  const ledger = await simulate(plan, options);
  noteHits(ledger);
  if (hits.length === 0) checkState(story, ledger);
  return { name: [story.name, ...hits].join('/'), plan, ledger };
}

function checkState({ expected }: Story, ledger: Ledger) {
  if (!expected) return;
  const [job] = ledger.named('job');
  const state = job.hasStatus ? job.stateAt(expected.at) : job.failedAt < expected.at && 'failed';
  if (state !== expected.state)
    ledger.report(broken`wrong-status: The story needs a job that is ${expected.state}, but it is ${state}.`);
}

/** Runs stories, and leaves out a fault at a moment at which an earlier case has had it. */
export class Sweep {
  readonly #moments = new Set<string>();

  constructor(private readonly showsCalls: boolean) {}

  async *casesOf(story: Story, share: Share): AsyncGenerator<Case> {
    const options = { showsCalls: this.showsCalls, endStates: new Set<string>() };
    const clean = await runCase(story, [], options);
    yield clean;
    const own = clean.ledger.requests.filter((each) => each.phase === 'faults' && isSwept(story, each));
    noteCalls(own);
    for (const first of this.#hitsAt(own, momentsIn(story, clean.ledger.requests), share)) {
      const faulty = await runCase(story, [first], options);
      yield faulty;
      const { violations, requests, faults } = faulty.ledger;
      if (!first.startsWith('kill') || violations.length > 0) continue;
      const repairs = requests.filter(
        (each) => each.firing && each.at > faults[0].at && each.phase !== 'repair' && isSwept(story, each),
      );
      for (const second of this.#hitsAt(repairs, momentsIn(story, requests), share))
        yield runCase(story, [first, second], options);
    }
  }

  *#hitsAt(requests: Request[], momentOf: ReturnType<typeof momentsIn>, { every, remainder }: Share) {
    let place = remainder;
    for (const [index, request] of requests.entries()) {
      const next = requests.slice(index + 1).find((each) => each.isWrite && each.process === request.process);
      for (const [kind, { fits }] of Object.entries(FAULTS)) {
        if (!fits(request, next) || (place += 1) % every !== 0) continue;
        const moment = momentOf(request, kind);
        if (this.#moments.has(moment)) continue;
        this.#moments.add(moment);
        yield `${kind}@${request.number}`;
      }
    }
  }
}

function isSwept({ sweptAt, plan }: Story, { at, call, process }: Request) {
  return (
    at >= sweptAt && !(process.name.startsWith('worker') && TRIMMING.test(call) && !plan.settings.history)
  );
}
