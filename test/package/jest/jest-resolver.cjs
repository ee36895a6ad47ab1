// With --experimental-vm-modules, Jest would treat the package as ESM even after it is transformed.
const { default: Resolver } = require.main.require('jest-resolve');
const isEsm = Resolver.unstable_shouldLoadAsEsm;
Resolver.unstable_shouldLoadAsEsm = (path, ...rest) => !path.includes('@kinetis') && isEsm(path, ...rest);

module.exports = (path, options) => options.defaultResolver(path, options);
