// nestjs-cls loads Nest with require(), which vitest's `dedupe` does not reach. It would find the Nest of the recipes, and
// then ask an application of the repository's Nest for providers that are classes of the other copy.
import Module from 'node:module';

const fromRepository = { paths: [process.cwd()] };
const resolveFilename = Module['_resolveFilename'];

Module['_resolveFilename'] = (request: string, parent: Module, isMain: boolean, options?: object) =>
  resolveFilename(request, parent, isMain, request.startsWith('@nestjs/') ? fromRepository : options);
