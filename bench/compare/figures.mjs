// Computes medians, spreads and ratios from the figures of each round.
const sorted = (values) => values.toSorted((a, b) => a - b);
const quantile = (values, share) =>
  sorted(values)[Math.min(values.length - 1, Math.floor(share * values.length))];
export const median = (values) => {
  const all = sorted(values);
  const half = all.length >> 1;
  return all.length % 2 === 1 ? all[half] : (all[half - 1] + all[half]) / 2;
};

/** The median, minimum and maximum, or null if nothing was measured. */
export function figureOf(values) {
  const measured = values.filter((value) => value !== undefined);
  if (measured.length === 0) return null;
  return { median: median(measured), min: Math.min(...measured), max: Math.max(...measured) };
}

/** Uses only the rounds in which both values of `pairOf(round)` were measured. */
const ofPairs = (rounds, pairOf, join) =>
  figureOf(
    rounds
      .map(pairOf)
      .filter((pair) => !pair.includes(undefined))
      .map(([a, b]) => join(a, b)),
  );
export const ratioOf = (rounds, pairOf) => ofPairs(rounds, pairOf, (a, b) => a / b);
const differenceOf = (rounds, pairOf) => ofPairs(rounds, pairOf, (a, b) => a - b);

/** The latency samples of a round become two figures. */
function flat(figures) {
  const { latency, ...rest } = figures;
  if (latency === undefined) return rest;
  return { ...rest, 'latency.p50': quantile(latency, 0.5), 'latency.p99': quantile(latency, 0.99) };
}

/** Where less is better, the best peer is the smallest. */
const lessIsBetter = (name) => !name.startsWith('drain') && !name.startsWith('enqueue');

function leaf(rounds, libraries, name) {
  const valuesOf = (library) => rounds.map((round) => round[library?.name]?.[name]);
  const figures = (library) => figureOf(valuesOf(library));
  const measured = (kind) =>
    libraries.filter((library) => library.kind === kind && figures(library) !== null);
  const [ours] = measured('ours');
  const [scoped] = measured('scoped');
  const [bare] = measured('bare');
  const peers = measured('peer');
  const pairWith = (who, other) => (round) => [round[who?.name]?.[name], round[other?.name]?.[name]];
  const ratioTo = (other) => ratioOf(rounds, pairWith(ours, other));
  const order = lessIsBetter(name) ? 1 : -1;
  const [best] = peers.toSorted((a, b) => order * (figures(a).median - figures(b).median));
  const byName = (of) => Object.fromEntries(peers.map((peer) => [peer.name, of(peer)]));
  const summary = {
    ours: figures(ours),
    oursRequestScoped: figures(scoped),
    peers: byName(figures),
    bare: figures(bare),
    bestPeer: best?.name ?? null,
    ratioToBestPeer: ratioTo(best),
    ratioToPeers: byName(ratioTo),
    ratioToBare: ratioTo(bare),
  };
  if (!name.startsWith('cpuMicrosPerJob')) return summary;
  const aboveBare = (who) => differenceOf(rounds, pairWith(who, bare));
  return { ...summary, aboveBare: { ours: aboveBare(ours), oursRequestScoped: aboveBare(scoped) } };
}

/** `{ enqueue: { one, … }, drain: { c1, … }, latency: { p50, p99 }, … }`, each leaf with medians, spreads and ratios. */
export function summarize(rounds, libraries) {
  const flatRounds = rounds.map((round) =>
    Object.fromEntries(Object.entries(round).map(([who, figures]) => [who, flat(figures)])),
  );
  const names = [...new Set(flatRounds.flatMap((round) => Object.values(round).flatMap(Object.keys)))];
  const summary = {};
  for (const name of names) {
    const [group, key] = name.split('.');
    summary[group] ??= {};
    summary[group][key] = leaf(flatRounds, libraries, name);
  }
  return summary;
}
