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

/** Every URL is only a query, so the pages work under any prefix and behind any proxy. */
export function href(params: Params): string {
  return `?${new URLSearchParams(Object.entries(params).flatMap(([name, value]): [string, string][] => (value ? [[name, value]] : [])))}`;
}
