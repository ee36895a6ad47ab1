// Many stories share a stretch of work, such as the claim of a tracked job. One fault there is enough for all of them.
import type { Request } from '../ledger.js';
import type { Story } from './stories.js';

const FEATURES = /kinetis:(key|batch|debounce|steps|output)\b|steps-child|"schedule"|bullmq|erasure|budget/g;
const STAGES = /kinetis:[a-z-]+|"state":"\w+"|"put":null|"keptMs"|"marks":\[\{|"lazy"/g;

const partsOf = (text: string, pattern: RegExp) => [...new Set(text.match(pattern))].sort().join();
const stepOf = ({ action, call, text, firing }: Request) =>
  [firing?.timer, action, call.split(' of ')[0], partsOf(text, STAGES)].join();

/**
 * Returns a function that names the moment of a request: the kind of server, the features of the story, the kind of process,
 * the request, and the write before it. The requests of an operator also differ by their starting state.
 */
export function momentsIn({ name, plan }: Story, requests: Request[]) {
  const [state, , profile] = name.split('/');
  const features = partsOf(requests.map(({ text }) => text).join(), FEATURES);
  const lastCallAt = Math.max(...plan.events.map(({ afterMs }) => afterMs));
  return (request: Request, kind: string) => {
    const { process, number, at } = request;
    const before = requests.findLast(
      (each) => each.isWrite && each.process === process && each.number < number,
    );
    const isOperator = process.name.startsWith('ops');
    // A later call of the story meets what this fault leaves behind, or overtakes the stall.
    const hasSequel = at < lastCallAt && (isOperator || kind.startsWith('stall'));
    const place = hasSequel ? name : isOperator ? state : features;
    const settings = Object.keys(plan.settings);
    return [
      kind,
      profile,
      settings,
      process.name.replace(/\d+/, ''),
      place,
      stepOf(request),
      before && stepOf(before),
    ].join(' ');
  };
}
