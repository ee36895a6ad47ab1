module.exports = {
  rootDir: 'src',
  testRegex: '\\.spec\\.ts$',
  transform: { '^.+\\.(t|j)s$': ['ts-jest', { tsconfig: '<rootDir>/../tsconfig.json' }] },
  moduleNameMapper: { '^(\\.{1,2}/.*)\\.js$': '$1' },
  // Lets Jest transform the package. Works with npm and pnpm.
  transformIgnorePatterns: ['node_modules/(?!(\\.pnpm/)?@kinetis[/+])'],
  resolver: '<rootDir>/../jest-resolver.cjs',
};
