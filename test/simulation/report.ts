// Prints the violations of seeds and of the sweep's cases, and counts the runs.
import { show } from './actions.js';
import { GUARANTEES } from './checks/index.js';
import type { Ledger } from './ledger.js';
import type { Plan } from './plan.js';
import { shrink } from './shrink.js';
import { simulate } from './simulate.js';

const MAX_STORIES = 3;

export const guaranteeOf = (rule: string) =>
  Object.keys(GUARANTEES).find((name) => GUARANTEES[name].split(' ').includes(rule));

function printStory({ settings, events }: Plan, ledger: Ledger) {
  const jobs = events
    .flatMap((event) => event.jobs ?? event.next?.jobs ?? [])
    .map(({ name, ...job }) => `  ${name}: ${show(job)}`);
  const text = [`  settings: ${show(settings)}`, ...jobs, ...ledger.story].join('\n');
  console.log(text.replaceAll(/[\da-f]{32}/g, (id) => ledger.withId(id)[0]?.name ?? id));
}

export class Report {
  passed = 0;
  failed = 0;
  /** In how many runs each feature, action and fault occurred. */
  readonly counts = new Map<string, number>();
  readonly #shownRules = new Set<string>();

  constructor(private readonly options: { rule?: string; story?: boolean; calls?: boolean }) {}

  /** `flags` repeat the run. */
  async add(title: string, flags: string, plan: Plan, ledger: Ledger) {
    const violation = this.#violationIn(ledger);
    for (const name of ledger.occurred) this.counts.set(name, (this.counts.get(name) ?? 0) + 1);
    this[violation ? 'failed' : 'passed'] += 1;
    if (this.options.story && plan.hits) console.log(`${title}:`);
    if (this.options.story) printStory(plan, ledger);
    if (!violation) return;
    const { rule, text } = violation;
    console.log(`${title} breaks "${guaranteeOf(rule)}" (${rule}): ${text}`);
    console.log(`  npm run test:simulation -- ${flags} --rule=${rule}`);
    if (this.options.story || this.#shownRules.has(rule) || this.#shownRules.size >= MAX_STORIES) return;
    this.#shownRules.add(rule);
    await this.#printShrunk(plan, rule);
  }

  /** Fails if something that must occur has not. */
  addMissing(title: string, names: string[]) {
    if (names.length === 0) return;
    console.log(`${title}: ${names.join(', ')}.`);
    this.failed += 1;
  }

  #violationIn({ violations }: Ledger, rule = this.options.rule) {
    return violations.find((each) => each.rule === (rule ?? each.rule));
  }

  /** A case of the sweep is small already, and a change would shift the numbers of its requests. */
  async #printShrunk(plan: Plan, rule: string) {
    const stillFails = async (smaller: Plan) =>
      this.#violationIn(await simulate(smaller), rule) !== undefined;
    const smallest = plan.hits ? plan : await shrink(plan, stillFails);
    const ledger = await simulate(smallest, { showsCalls: this.options.calls });
    printStory(smallest, ledger);
    console.log(`  ${this.#violationIn(ledger, rule)?.text ?? ''}\n`);
  }
}
