// A testbed is the server of one backend. Its `fresh({ kind })` replaces the previous store with an empty one and returns
// its address, in which `ours` describes this package's backend. `close()` removes all that the testbed has created.

/**
 * With `usesTestServer`, PostgreSQL is the server of the tests instead of a private one. With `detached`, Ctrl-C does not
 * reach a private server, so that the caller can finish its jobs. `parameters` configures a private PostgreSQL server.
 */
export async function openTestbed(backend, options) {
  return (await import(`./testbeds/${backend}.mjs`)).openTestbed(options);
}

export async function withTestbed(backend, options, use) {
  const testbed = await openTestbed(backend, options);
  try {
    return await use(testbed);
  } finally {
    await testbed.close();
  }
}

/** Creates a backend from its description, which can be passed to another process. */
export async function backendOf({ name, options }, features) {
  const { [name]: backend } = await import(`../../dist/lib/${name}.js`);
  return backend({ ...options, ...features });
}
