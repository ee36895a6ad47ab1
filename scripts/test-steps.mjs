// How `--step` selects the steps of a tier, and how they are listed. A tier with many steps sorts them into kinds.
import { sum } from './count-results.mjs';

/** Returns the `kinds` and `steps` of a tier whose kinds each define their own steps. */
export function inKinds(kinds) {
  const steps = Object.values(kinds).flatMap((kind) => Object.entries(kind.steps));
  const names = [...Object.keys(kinds), ...steps.map(([name]) => name)];
  const repeated = names.find((name, index) => names.indexOf(name) !== index);
  if (repeated !== undefined) throw new Error(`Two kinds or steps have the name "${repeated}". Rename one.`);
  return { kinds, steps: Object.fromEntries(steps) };
}

/** The steps that `--step` names, directly or by their kind, each once and in that order. Without it, all steps. */
export function chooseSteps(option, tier) {
  const { steps, kinds = {} } = tier;
  if (option === undefined) return Object.keys(steps);
  const chosen = option.split(',').flatMap((name) => {
    if (Object.hasOwn(kinds, name)) return Object.keys(kinds[name].steps);
    if (Object.hasOwn(steps, name)) return [name];
    throw new Error(`Unknown step "${name}". --step accepts:\n${listSteps(tier)}`);
  });
  return [...new Set(chosen)];
}

/** Lists the values of `--step`. */
export function listSteps({ steps, kinds }) {
  const namesOf = (some) => Object.keys(some).join(', ');
  if (kinds === undefined) return `    ${namesOf(steps)}`;
  return Object.entries(kinds)
    .map(([name, kind]) => `    ${name.padEnd(16)}${kind.title}: ${namesOf(kind.steps)}`)
    .join('\n');
}

/** Returns a line for each result of a step, below a line with the total of its kind. */
export function summaryOf(results, { kinds }) {
  if (kinds === undefined) return results.map((result) => `  ${lineOf(result)}`);
  return Object.entries(kinds).flatMap(([name, { steps }]) => {
    const own = results.filter((result) => Object.hasOwn(steps, result.name));
    if (own.length === 0) return [];
    const minutes = own.reduce((subtotal, result) => subtotal + result.minutes, 0);
    return [`  ${lineOf({ name, minutes, ...sum(own) })}`, ...own.map((result) => `    ${lineOf(result)}`)];
  });
}

function lineOf({ name, minutes, passed, failed }) {
  return `${name} (${minutes.toFixed(1)} min): ${passed} passed, ${failed} failed`;
}
