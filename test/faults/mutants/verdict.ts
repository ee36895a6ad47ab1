/** The result of one case or test. */
export interface Finding {
  readonly title: string;
  /**
   * `objects` means that it found a broken guarantee. `breaks` means that it failed for another reason, such as a syntax
   * error, so the mutant is invalid.
   */
  readonly verdict: 'passes' | 'objects' | 'breaks';
  readonly message: string;
}

/**
 * Errors that report a broken guarantee. Any other error is accidental. A plain timeout does not count, because it does
 * not say what was missing.
 */
const OBJECTIONS = new RegExp(
  '^(AssertionError|StaleJobHandleException|OutcomeUnknown|PublishNotConfirmedException|' +
    'Error: (Waited \\d|promise (resolved|rejected) ))',
);

/** Classifies the failure of a case or a test. */
export function findingOf(title: string, failure: string): Finding {
  const message = failure.split('\n')[0] ?? '';
  return { title, verdict: OBJECTIONS.test(message) ? 'objects' : 'breaks', message };
}

/** The title of a checker rule in the report. */
export function ruleTitle(rule: string, scenario: string, target: string): string {
  return `checker: ${rule} (${scenario} on ${target})`;
}

/** The result for one mutant. */
export interface MutantVerdict {
  readonly mutant: string;
  /** The patched files, relative to lib/. */
  readonly where: string;
  readonly caught: boolean;
  /** What caught the mutant, or what went wrong. */
  readonly by: string;
}

/** A mutant is caught if every listed check fails on it and the control checks pass. */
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
