// Stores each job that its parent sends, and replies with the outcome: `node frozen-producer.mjs <backend> <options>`
const [name, options] = process.argv.slice(2);
const { [name]: factory } = await import(`../../../dist/lib/${name}.js`);
const backend = await factory(JSON.parse(options))({ connection: 'default', warn() {} });
process.on('message', (job) => void backend.store([job]).then(([{ status }]) => process.send(status)));
process.on('disconnect', () => process.exit());
process.send('ready');
