// Compares the declarations of the previous release and the current version member by member. Assignability alone is not enough: it accepts a type
// that lost an optional property, and it rejects every class that has private fields.
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import ts from 'typescript';
import { isPromised } from './manual.js';
import { UPGRADE_STEPS } from './upgrade-steps.js';
import { current, previousRelease, type Version } from './versions.js';

/** Lists what the manual shows and the current declarations lack, and the inputs that have become required. */
export function brokenTypes(): string[] {
  const files = [current, previousRelease].map(writeImports);
  const program = ts.createProgram(files, { strict: true, module: ts.ModuleKind.NodeNext, types: ['node'] });
  const checker = program.getTypeChecker();
  const [now, before] = files.map((file) => exportsOf(checker, program.getSourceFile(file)!));
  if ([...now!.values()].some(isFromRelease))
    throw new Error('Two versions resolved to the same declarations.');
  const comparison = new Comparison(checker, new Set(before!.values()));
  const broken = [...before!]
    .filter(([path]) => isPromised(path.split(' ')[1]!))
    .flatMap(([path, symbol]) => comparison.exports(symbol, now!.get(path), path));
  const narrowed = UPGRADE_STEPS.flatMap(({ narrows = [] }) => narrows);
  return [...new Set(broken)].filter((line) => !narrowed.some((text) => line.endsWith(` ${text}`)));
}

function writeImports({ folder, entryPoints }: Version): string {
  const file = join(folder, 'entry-points.ts');
  writeFileSync(file, entryPoints.map((specifier) => `import '${specifier}';`).join('\n'));
  return file;
}

function exportsOf(checker: ts.TypeChecker, file: ts.SourceFile): Map<string, ts.Symbol> {
  const found = new Map<string, ts.Symbol>();
  for (const { moduleSpecifier } of file.statements.filter(ts.isImportDeclaration)) {
    const module = checker.getSymbolAtLocation(moduleSpecifier);
    if (module === undefined)
      throw new Error(`${moduleSpecifier.getText()} has no types in ${file.fileName}.`);
    for (const symbol of checker.getExportsOfModule(module)) {
      const target = symbol.flags & ts.SymbolFlags.Alias ? checker.getAliasedSymbol(symbol) : symbol;
      found.set(`${moduleSpecifier.getText()} ${symbol.name}`, target);
    }
  }
  return found;
}

const isOptional = (symbol: ts.Symbol) => (symbol.flags & ts.SymbolFlags.Optional) !== 0;
const isClass = (type: ts.Type) => ((type.getSymbol()?.flags ?? 0) & ts.SymbolFlags.Class) !== 0;
const membersOf = (type: ts.Type) => (type.isUnion() ? type.types : [type]);

function isFromRelease(symbol: ts.Symbol | undefined): boolean {
  return (symbol?.declarations ?? []).some((node) =>
    node.getSourceFile().fileName.startsWith(previousRelease.folder),
  );
}

/** A class, interface or tuple of the language or of another package, such as Promise or Array. */
function isForeign(type: ts.Type): boolean {
  const { objectFlags } = type as ts.ObjectType;
  const isNamed = (objectFlags & (ts.ObjectFlags.ClassOrInterface | ts.ObjectFlags.Reference)) !== 0;
  return isNamed && !isFromRelease(type.getSymbol());
}

/** An application may pass such a class or its instance back, but the package supplies the members. */
function isImplementedByPackage(type: ts.Type): boolean {
  if (!isClass(type) || !isFromRelease(type.symbol)) return false;
  return (ts.getCombinedModifierFlags(type.symbol.valueDeclaration!) & ts.ModifierFlags.Abstract) === 0;
}

/** Each tuple with labels has its own target, so tuples are compared by which of their elements are optional. */
function hasSameShape(before: ts.GenericType, now: ts.GenericType | undefined): boolean {
  const [a, b] = [before, now].map((target) => (target as Partial<ts.TupleType> | undefined)?.elementFlags);
  return before === now || (a !== undefined && a.join() === b?.join());
}

function isPublic(member: ts.Symbol): boolean {
  const declaration = member.valueDeclaration;
  const flags = declaration === undefined ? 0 : ts.getCombinedModifierFlags(declaration);
  const isInternal = member.getJsDocTags().some(({ name }) => name === 'internal');
  return !/^(#|__@|prototype$)/.test(member.name) && (flags & ts.ModifierFlags.Private) === 0 && !isInternal;
}

/** In each method, `isInput` says that the application supplies the value, so nothing new may be required of it. */
class Comparison {
  /** The result for each pair of types, first for outputs and then for inputs. */
  readonly #results = [0, 1].map(() => new Map<ts.Type, Map<ts.Type, string[] | null>>());

  constructor(
    private readonly checker: ts.TypeChecker,
    private readonly exported: ReadonlySet<ts.Symbol>,
  ) {}

  exports(before: ts.Symbol, now: ts.Symbol | undefined, path: string): string[] {
    const meanings = [
      [ts.SymbolFlags.Value, (symbol: ts.Symbol) => this.checker.getTypeOfSymbol(symbol)],
      [ts.SymbolFlags.Type, (symbol: ts.Symbol) => this.checker.getDeclaredTypeOfSymbol(symbol)],
    ] as const;
    return meanings.flatMap(([meaning, typeOf]) => {
      if (!(before.flags & meaning)) return [];
      if (now === undefined || !(now.flags & meaning)) return [`${path} is not exported`];
      return this.#types(typeOf(before), typeOf(now), path, false);
    });
  }

  /**
   * Each member of a released union needs a counterpart, and the union may grow. An optional property is a union with `undefined`,
   * which an output may lose.
   */
  #types(before: ts.Type, now: ts.Type, path: string, isInput: boolean): string[] {
    const [members, candidates] = [membersOf(this.#bound(before)), membersOf(this.#bound(now))];
    return members.flatMap((member) => {
      if (member.isStringLiteral() && !isPromised(member.value)) return [];
      if (!isInput && member.flags & ts.TypeFlags.Undefined) return [];
      let closest: string[] | undefined;
      for (const candidate of candidates) {
        const broken = this.#member(member, candidate, path, isInput);
        if (broken?.length === 0) return [];
        if (broken !== null && broken.length < (closest?.length ?? Infinity)) closest = broken;
      }
      return closest ?? [`${path} no longer allows ${this.checker.typeToString(member)}`];
    });
  }

  /** Returns null if the two types are of different kinds. */
  #member(before: ts.Type, now: ts.Type, path: string, isInput: boolean): string[] | null {
    if (before === now || now.flags & (ts.TypeFlags.Any | ts.TypeFlags.Unknown)) return [];
    if (this.#isInternal(before)) return [];
    if (!(before.flags & ts.TypeFlags.StructuredType))
      return this.checker.isTypeAssignableTo(before, now) ? [] : null;
    if (!(now.flags & ts.TypeFlags.StructuredType)) return null;
    const results = this.#results[Number(isInput)]!;
    const known = results.get(before) ?? new Map<ts.Type, string[] | null>();
    results.set(before, known);
    if (!known.has(now)) {
      // A recursive type finds this empty result.
      known.set(now, []);
      known.set(now, this.#objects(before, now, path, isInput && !isImplementedByPackage(before)));
    }
    return known.get(now) ?? null;
  }

  #objects(before: ts.Type, now: ts.Type, path: string, isInput: boolean): string[] | null {
    if (isForeign(before)) {
      const { target } = before as Partial<ts.TypeReference>;
      const isAlike = target !== undefined && hasSameShape(target, (now as Partial<ts.TypeReference>).target);
      if (!isAlike) return this.checker.isTypeAssignableTo(before, now) ? [] : null;
      const [a, b] = [before, now].map((type) => this.checker.getTypeArguments(type as ts.TypeReference));
      return a!.flatMap((argument, index) => this.#types(argument, b![index]!, path, isInput));
    }
    const [a, b] = [before.getStringIndexType(), now.getStringIndexType()];
    return [
      ...this.#properties(before, now, path, isInput),
      ...(a === undefined ? [] : this.#types(a, b ?? this.checker.getNeverType(), `${path}[]`, isInput)),
      ...this.#overloads(before.getCallSignatures(), now.getCallSignatures(), path, isInput),
      ...this.#overloads(before.getConstructSignatures(), now.getConstructSignatures(), path, isInput),
    ];
  }

  #properties(before: ts.Type, now: ts.Type, path: string, isInput: boolean): string[] {
    const lost = before
      .getProperties()
      .filter((property) => isPublic(property) && isPromised(property.name))
      .flatMap((property) => {
        const [kept, where] = [now.getProperty(property.name), `${path}.${property.name}`];
        if (kept === undefined) return [`${where} is missing`];
        // Inherited from another package.
        if (property.declarations !== undefined && !isFromRelease(property)) return [];
        return this.#types(
          this.checker.getTypeOfSymbol(property),
          this.checker.getTypeOfSymbol(kept),
          where,
          isInput,
        );
      });
    // A class may be a part of an intersection, as in the result of `batch()`, or be mapped, as BullMQ's `Job` is.
    const isOfClass = ({ declarations }: ts.Symbol) =>
      declarations?.some(({ parent }) => ts.isClassLike(parent));
    const added =
      isInput && !isClass(before)
        ? now.getProperties().filter((each) => isPublic(each) && !isOfClass(each))
        : [];
    const required = added.filter((property) => !isOptional(property) && !before.getProperty(property.name));
    return [...lost, ...required.map(({ name }) => `${path}.${name} is new and required`)];
  }

  #overloads(
    before: readonly ts.Signature[],
    now: readonly ts.Signature[],
    path: string,
    isInput: boolean,
  ): string[] {
    return before.flatMap((signature) => {
      if (this.#needsInternals(signature)) return [];
      const results = now.map((candidate) => this.#signatures(signature, candidate, path, isInput));
      return results.toSorted((a, b) => a.length - b.length)[0] ?? [`${path} is not callable`];
    });
  }

  #signatures(before: ts.Signature, now: ts.Signature, path: string, isInput: boolean): string[] {
    const required = ({ declaration }: ts.Signature) =>
      (declaration as ts.SignatureDeclaration | undefined)?.parameters.filter(
        (parameter) => !parameter.questionToken && !parameter.dotDotDotToken,
      ).length ?? 0;
    const parameters = before.parameters.flatMap((parameter, at) => {
      const [kept, where] = [now.parameters[at], `${path}(${parameter.name})`];
      if (kept === undefined) return [`${where} is missing`];
      return this.#types(
        this.checker.getTypeOfSymbol(parameter),
        this.checker.getTypeOfSymbol(kept),
        where,
        !isInput,
      );
    });
    return [
      ...parameters,
      ...(!isInput && required(now) > required(before) ? [`${path} has a new required parameter`] : []),
      ...this.#types(before.getReturnType(), now.getReturnType(), `${path}()`, isInput),
    ];
  }

  /** Only the package can call it, like the constructor of a provider. A constructor may take internals as fields. */
  #needsInternals(signature: ts.Signature): boolean {
    const parameters = signature.parameters.map((_, at) => signature.getTypeParameterAtPosition(at));
    const isConstructor = signature.declaration?.kind === ts.SyntaxKind.Constructor;
    const fields = parameters
      .filter((type) => isConstructor && !isClass(type))
      .flatMap((type) => type.getProperties().map((field) => this.checker.getTypeOfSymbol(field)));
    return [...parameters, ...fields].some((type) => this.#isInternal(type));
  }

  /** A class that appears in the declarations but is not exported may change freely. */
  #isInternal(type: ts.Type): boolean {
    return isClass(type) && isFromRelease(type.symbol) && !this.exported.has(type.symbol);
  }

  /** A type parameter is compared by its constraint. */
  #bound(type: ts.Type): ts.Type {
    const isGeneric = (type.isUnionOrIntersection() ? type.types : [type]).some(
      ({ flags }) => flags & ts.TypeFlags.InstantiableNonPrimitive,
    );
    return isGeneric ? (this.checker.getBaseConstraintOfType(type) ?? this.checker.getUnknownType()) : type;
  }
}
