import { trimmed } from './trim.js';

/** What a template accepts. Everything but `Html` is escaped, and promises are awaited when the page is rendered. */
export type Content = ResolvedContent | Promise<ResolvedContent>;

/** What an async function returns for a template. */
export type ResolvedContent = Html | string | number | null | undefined | false | readonly Content[];

export class Html {
  constructor(
    readonly strings: readonly string[],
    readonly values: readonly Content[],
  ) {}
}

/** The only way to create markup. Put values into text or into quoted attributes, and build URLs with `href()`. */
export function markup(strings: TemplateStringsArray, ...values: Content[]): Html {
  return new Html(strings, values);
}

export async function render(content: Content): Promise<string> {
  const parts: (string | Promise<string>)[] = [];
  let text = '';
  const add = (value: Content): void => {
    if (value instanceof Html) {
      for (const [index, part] of value.strings.entries()) {
        text += part;
        add(value.values[index]);
      }
    } else if (value instanceof Promise) {
      parts.push(text, value.then(render));
      text = '';
    } else if (Array.isArray(value)) value.forEach(add);
    else if (value || value === 0)
      text += String(value).replaceAll(/[&<>"']/g, (character) => `&#${character.charCodeAt(0)};`);
  };
  add(content);
  return (await Promise.all(parts)).join('') + text;
}

export type Params = Readonly<Record<string, string | undefined>>;

/**
 * Returns the entries of a link or a form. A stored name may end with a space, such as the group "acme ". The entry `exact` lists
 * such parameters, so that `paramsOf()` does not trim them and select another group.
 */
export function entriesOf(params: Params): [name: string, value: string][] {
  const entries = Object.entries(params).flatMap(([name, value]): [string, string][] =>
    value ? [[name, value]] : [],
  );
  const exact = entries.filter(([, value]) => trimmed(value) !== value).map(([name]) => name);
  return exact.length > 0 ? [...entries, ['exact', exact.join()]] : entries;
}

/** Reads the entries of a request. It trims what a person may have typed, and drops the empty fields of a form. */
export function paramsOf(entries: Iterable<readonly [string, unknown]>): Params {
  const { exact, ...given } = Object.fromEntries(entries);
  const exactNames = typeof exact === 'string' ? exact.split(',') : [];
  return Object.fromEntries(
    Object.entries(given).flatMap(([name, value]) => {
      const text = typeof value === 'string' && (exactNames.includes(name) ? value : trimmed(value));
      return text ? [[name, text]] : [];
    }),
  );
}

/** Every URL is only a query, so the pages work under any prefix and behind any proxy. */
export function href(params: Params): string {
  return `?${new URLSearchParams(entriesOf(params))}`;
}
