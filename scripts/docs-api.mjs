// npm run docs:api: generates the API reference in build/api from the built declarations. It fails on any warning of
// TypeDoc, and on an export without a doc comment.
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { Application, Converter, OptionDefaults, ReflectionKind } from 'typedoc';
import { ensureLibrary } from './build.mjs';
import { root } from './run.mjs';

const { name, exports } = JSON.parse(readFileSync(join(root, 'package.json'), 'utf8'));

/** TypeDoc's own check cannot require comments on functions without requiring them on every method and callback. */
function undocumentedExports(project) {
  return project.children
    .flatMap((entry) => entry.children)
    .filter((exported) => !exported.isReference())
    .filter(
      (exported) =>
        ![exported, ...(exported.signatures ?? [])].some(({ comment }) => comment?.summary.length),
    );
}

process.chdir(root);
await ensureLibrary();
const app = await Application.bootstrap({
  entryPoints: Object.values(exports).flatMap(({ types }) => types ?? []),
  tsconfig: 'scripts/tsconfig.api.json',
  // The build has checked the types.
  skipErrorChecking: true,
  readme: 'none',
  includeVersion: true,
  disableSources: true,
  sortEntryPoints: false,
  navigation: { includeFolders: false },
  excludeExternals: true,
  excludeInternal: true,
  excludeProtected: true,
  blockTags: [...OptionDefaults.blockTags, '@publicApi'],
  excludeTags: [...OptionDefaults.excludeTags, '@publicApi'],
  // Signatures use helper types that the package does not export, so that they can change.
  validation: { notExported: false },
});

// TypeDoc names a module after its file, but a reader knows it by its import path.
app.converter.on(Converter.EVENT_RESOLVE_BEGIN, ({ project }) => {
  for (const entry of project.getChildrenByKind(ReflectionKind.Module)) {
    entry.name = entry.name === 'index' ? name : `${name}/${entry.name}`;
  }
});

const project = await app.convert();
if (project !== undefined) {
  app.validate(project);
  for (const exported of undocumentedExports(project)) {
    app.logger.error(`The export ${exported.name} of ${exported.parent.name} needs a doc comment.`);
  }
  await app.generateDocs(project, 'build/api');
}
if (app.logger.hasErrors() || app.logger.hasWarnings()) process.exitCode = 1;
else console.log('Open build/api/index.html in a browser.');
