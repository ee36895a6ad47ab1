type DriverName = 'ioredis' | 'amqplib' | '@aws-sdk/client-sqs' | 'pg' | 'mysql2' | 'better-sqlite3';

/** Returns the exports of a driver. The caller names their type, because a driver's types may not be installed. */
export async function importDriver<Exports>(name: DriverName): Promise<Exports> {
  const loaded = await importByName(name);
  // In a bundle with code splitting, a CommonJS package has only a default export.
  return (Object.keys(loaded).join() === 'default' ? Reflect.get(loaded, 'default') : loaded) as Exports;
}

/** Bundlers include a package only if its name is a literal, and accept a missing one only if it is awaited in a `try`. */
async function importByName(name: DriverName): Promise<object> {
  try {
    if (name === 'ioredis') return await import('ioredis');
    if (name === 'amqplib') return await import('amqplib');
    if (name === '@aws-sdk/client-sqs') return await import('@aws-sdk/client-sqs');
    // The casts keep TypeScript from asking for type packages.
    if (name === 'pg') return await import('pg' as string);
    if (name === 'mysql2') return await import('mysql2' as string);
    return await import('better-sqlite3' as string);
    // oxlint-disable-next-line no-useless-catch
  } catch (error) {
    throw error;
  }
}
