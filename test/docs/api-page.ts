import ts from 'typescript';

export interface Export {
  readonly name: string;
  readonly kind: string;
  readonly comment: string;
}

const INTRODUCTION = `# API reference

<!-- npm run docs generates this page from the doc comments in lib/. -->

This page lists the classes, functions and constants of each import path. Your editor shows their signatures and their full
comments, and also the exported types. The exceptions are in the [error reference](errors.md). In a clone of the repository, \`npm run docs:api\` builds all of that as HTML pages.`;

const KINDS = [
  [ts.SymbolFlags.Class, 'class'],
  [ts.SymbolFlags.Function, 'function'],
  [ts.SymbolFlags.Value, 'constant'],
] as const;

export function exportsOf(program: ts.Program, file: string): Export[] {
  const checker = program.getTypeChecker();
  const module = checker.getSymbolAtLocation(program.getSourceFile(file)!)!;
  // A class that is exported with `export type` is not among these.
  const values = new Set(
    checker
      .getTypeOfSymbol(module)
      .getProperties()
      .map(({ name }) => name),
  );
  return checker.getExportsOfModule(module).map((exported) => {
    const { name, flags } = exported;
    const symbol = flags & ts.SymbolFlags.Alias ? checker.getAliasedSymbol(exported) : exported;
    const kind = values.has(name) ? KINDS.find(([flag]) => symbol.flags & flag)![1] : 'type';
    return { name, kind, comment: ts.displayPartsToString(symbol.getDocumentationComment(checker)) };
  });
}

/** A full stop inside backticks does not end the sentence. */
function firstSentence(comment: string): string {
  const [paragraph = ''] = comment.split(/\n(?:\n|```|- )/);
  const text = paragraph.replaceAll(/\s+/g, ' ').replaceAll(/\{@link (\S+?) ?\}/g, '`$1`');
  return /^(?:`[^`]*`|[^`])*?\.(?= |$)/.exec(text)?.[0] ?? text.replace(/:$/, '.');
}

/** These names are BullMQ's own, or have their own page, so a description here would only repeat another. */
function isDescribedElsewhere(path: string, { name, kind }: Export): boolean {
  return name.endsWith('Exception') || (path.endsWith('/bullmq') && kind === 'constant' && name !== 'Job');
}

/** The text of docs/reference/api.md, from the values that each import path exports. */
export function apiPage(paths: ReadonlyMap<string, readonly Export[]>): string {
  const sections = [...paths].map(([path, exports]) => {
    const values = exports
      .filter(({ kind }) => kind !== 'type')
      .toSorted((a, b) => a.name.localeCompare(b.name, 'en'));
    const { described = [], named = [] } = Object.groupBy(values, (value) =>
      isDescribedElsewhere(path, value) ? 'named' : 'described',
    );
    const lines = described.map(({ name, comment }) => `- \`${name}\`: ${firstSentence(comment)}`);
    if (named.length > 0)
      lines.push(`\nIt also exports ${named.map(({ name }) => `\`${name}\``).join(', ')}.`);
    return `## \`${path}\`\n\n${lines.join('\n')}`;
  });
  return [INTRODUCTION, ...sections].join('\n\n');
}
