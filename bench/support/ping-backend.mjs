// Creates a backend from a description that can be passed to another process.
export async function backendOf({ name, options }) {
  const { [name]: backend } = await import(`../../dist/lib/${name}.js`);
  return backend(options);
}

/** Returns the connection that holds the outbox of a description, if it has one. */
export async function outboxOf({ outbox }) {
  return outbox === undefined ? {} : { db: await backendOf(outbox) };
}
