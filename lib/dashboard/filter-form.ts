import { truncateText } from '../queue/truncate.js';
import { hidden } from './components.js';
import { type Field, inputs, problemLine } from './fields.js';
import { type Html, markup } from './html.js';
import type { Visit } from './visit.js';

const TERMS: readonly Field[] = [
  { name: 'text', label: 'Text' },
  { name: 'name', label: 'Job name' },
  { name: 'group', label: 'Group' },
  { name: 'metadata', label: 'Metadata', placeholder: 'key=value' },
  { name: 'error', label: 'Error' },
  { name: 'worker', label: 'Worker' },
  { name: 'version', label: 'Version' },
];
const RANGE: readonly Field[] = [
  { name: 'since', label: 'Since (UTC)', placeholder: '2030-01-31 or 2h' },
  { name: 'until', label: 'Until (UTC)', placeholder: '2030-01-31 09:00' },
];
/** Only a link of the Failures page sets it. */
const SIGNATURE: Field = { name: 'signature', label: 'Error signature' };
const MAX_SUMMARY_LENGTH = 120;

/** The filter of a list of jobs. Its summary has the terms, because a phone shows the form folded. */
export function filterForm({ params, filterParams: values, filterProblem: problem }: Visit): Html {
  const { cursor: _, order: __, ...rest } = params;
  const kept = Object.fromEntries(Object.entries(rest).filter(([name]) => !(name in values)));
  const terms = [...TERMS, ...RANGE, SIGNATURE].flatMap(({ name, label }) =>
    values[name] ? `${label}: ${values[name]}` : [],
  );
  return markup`<details data-key="filter" ${terms.length > 0 && 'open'}>
    <summary>Filter <span class="quiet">${truncateText(terms.join(', '), MAX_SUMMARY_LENGTH)}</span></summary>
    <form class="fields" data-keeps-scroll>${hidden(kept)}${inputs(TERMS, values, problem)}<div class="range">${inputs(RANGE, values, problem)}</div>
    ${values['signature'] && inputs([SIGNATURE], values)}<button>Filter</button>${problemLine(problem)}</form></details>`;
}
