// No server: each process is its own store.
export async function openTestbed() {
  return {
    settings: 'memory',
    inProcess: true,
    fresh: async () => ({ ours: { name: 'memory', options: {} } }),
    close: async () => {},
  };
}
