// Creates a backend from a description that can be passed to another process.
export async function backendOf({ name, options }) {
  const { [name]: backend } = await import(`../../dist/lib/${name}.js`);
  return backend(options);
}
