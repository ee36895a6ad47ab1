// Computes medians, spreads and ratios from the values of each round.
const sorted = (values) => values.toSorted((a, b) => a - b);
const isMeasured = (value) => typeof value === 'number';

export const quantile = (values, share) =>
  sorted(values)[Math.min(values.length - 1, Math.floor(share * values.length))];

export function median(values) {
  const all = sorted(values);
  const half = all.length >> 1;
  return all.length % 2 === 1 ? all[half] : (all[half - 1] + all[half]) / 2;
}

/** The median, minimum and maximum, or null if nothing was measured. */
export function figureOf(values = []) {
  const measured = values.filter(isMeasured);
  if (measured.length === 0) return null;
  return { median: median(measured), min: Math.min(...measured), max: Math.max(...measured) };
}

/** Divides within each round. It uses only the rounds in which both values of `pairOf(round)` were measured. */
export function ratioOf(rounds, pairOf) {
  const pairs = rounds.map(pairOf).filter((pair) => pair.every(isMeasured));
  return figureOf(pairs.map(([a, b]) => a / b));
}

/** A figure of one library in the result of a backend. */
export const figureIn = ({ figures }, name, library) => figureOf(figures[name]?.[library]);

/** The figure of one library divided by that of another. */
export const ratioIn = ({ figures }, name, library, other) =>
  ratioOf(figures[name]?.[library] ?? [], (value, round) => [value, figures[name][other]?.[round]]);

/** Rounds to three significant digits, or to two below 10. */
export function numberText(figure) {
  if (figure === null) return '–';
  return figure.median.toLocaleString('en', { maximumSignificantDigits: figure.median < 10 ? 2 : 3 });
}

/** The median with the lowest and highest value. */
export function spreadText(figure) {
  if (figure === null) return '–';
  const [middle, min, max] = [figure.median, figure.min, figure.max].map((value) => value.toFixed(2));
  return `${middle} (${min}–${max})`;
}
