import 'reflect-metadata';

/** The metadata key of the parameter types that the compiler emits. */
export const EMITTED_TYPES = 'design:paramtypes';

/** The metadata keys of Nest's `@Inject()` and `@Optional()`. The main entry of Nest does not export them. */
export const INJECTED_PARAMETERS = 'self:paramtypes';
export const INJECTED_PROPERTIES = 'self:properties_metadata';
export const OPTIONAL_PARAMETERS = 'optional:paramtypes';

/** The metadata keys of `@UseGuards()` and its relatives, and of parameter decorators such as `@Body()`. */
export const ENHANCERS = {
  guards: '__guards__',
  interceptors: '__interceptors__',
  pipes: '__pipes__',
  filters: '__exceptionFilters__',
} as const;
export const ROUTE_PARAMETERS = '__routeArguments__';

/** An entry of `INJECTED_PARAMETERS`. */
export interface InjectedParameter {
  readonly index: number;
  readonly param: unknown;
}

/** Reads a list that is stored on `target` itself. Returns an empty list if there is none. */
export function ownMetadataList<Entry = unknown>(key: unknown, target: object): readonly Entry[] {
  const list: unknown = Reflect.getOwnMetadata(key, target);
  return Array.isArray(list) ? list : [];
}
