// Whether a run met the targets of its backend.
const number = (value) =>
  value.toLocaleString('en', { maximumFractionDigits: value < 10 ? 3 : value < 1_000 ? 1 : 0 });

/** `[{ what, met, verdict }]`, such as "met 2.3 ≥ 2"; `met` is null where nothing was measured. */
export function judgeTargets(targets, run) {
  return targets.map(({ what, value, atLeast, atMost }) => {
    const came = value(run);
    const bound = atLeast ?? atMost;
    const expected = typeof bound === 'function' ? bound(run) : bound;
    if (came === null || came === undefined || expected === undefined) {
      return { what, met: null, verdict: 'not measured' };
    }
    const met = atLeast === undefined ? came <= expected : came >= expected;
    const sign = atLeast === undefined ? (met ? '≤' : '>') : met ? '≥' : '<';
    return { what, met, verdict: `${met ? 'met' : 'missed'} ${number(came)} ${sign} ${number(expected)}` };
  });
}
