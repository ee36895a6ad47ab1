/** What one case or test said of a library. */
export interface Finding {
  readonly title: string;
  /**
   * `objects`: it found a promise broken. `breaks`: it failed in a way that says nothing of a promise, such as by a
   * syntax error: then it is the mutant that is no good.
   */
  readonly verdict: 'passes' | 'objects' | 'breaks';
  readonly message: string;
}

/**
 * Errors by which the product, the suite or a test says that a promise was broken. Any other is an accident. A plain timeout
 * does not count, because it does not say what was missing.
 */
const OBJECTIONS = new RegExp(
  '^(AssertionError|StaleJobHandleException|OutcomeUnknown|PublishNotConfirmedException|' +
    'Error: (Waited \\d|promise (resolved|rejected) ))',
);

/** Sorts what a case or a test failed with. */
export function findingOf(title: string, failure: string): Finding {
  const message = failure.split('\n')[0] ?? '';
  return { title, verdict: OBJECTIONS.test(message) ? 'objects' : 'breaks', message };
}

/** How a rule of the checker is called in a table: by the run that it checked. */
export function ruleTitle(rule: string, scenario: string, target: string): string {
  return `checker: ${rule} (${scenario} on ${target})`;
}

/** What became of one mutant. */
export interface MutantVerdict {
  readonly mutant: string;
  /** Where the library was broken: its files, from lib/ on. */
  readonly where: string;
  readonly caught: boolean;
  /** Who caught it; or what is wrong. */
  readonly by: string;
}

/** A mutant is caught when all that were named object to it, and it works otherwise. */
export function verdictOn(
  mutant: string,
  where: string,
  findings: readonly Finding[],
  mustPass: readonly string[],
): MutantVerdict {
  const said = (verdict: Finding['verdict'], among: (title: string) => boolean): readonly Finding[] =>
    findings.filter((finding) => finding.verdict === verdict && among(finding.title));
  const isControl = (title: string): boolean => mustPass.includes(title);
  const broken = [...said('breaks', () => true), ...said('objects', isControl)];
  const passed = said('passes', (title) => !isControl(title));
  const objections = said('objects', (title) => !isControl(title));
  if (broken.length > 0) {
    const what = broken.map(({ title, message }) => `${title} (${message})`).join('; ');
    return { mutant, where, caught: false, by: `it does not work at all: ${what}` };
  }
  if (passed.length > 0 || objections.length === 0) {
    const titles = passed.map(({ title }) => title).join('; ');
    return { mutant, where, caught: false, by: `survived: ${titles}` };
  }
  return { mutant, where, caught: true, by: objections.map(({ title }) => title).join('; ') };
}
