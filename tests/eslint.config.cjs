// The settings of tests/eslint. This file is CommonJS, because only require() finds the packages in NODE_PATH.
const fs = require('node:fs');
const js = require('@eslint/js');
const globals = require('globals');

const exempt = fs
    .readFileSync(`${__dirname}/lint-exempt.txt`, 'utf8')
    .split('\n')
    .filter(line => /^[^#]/.test(line));

module.exports = [
    { ignores: ['**/{artifacts,bin,obj,results,.venv}/', ...exempt] },
    js.configs.recommended,
    { files: ['src/**'], languageOptions: { globals: globals.browser } },
    { ignores: ['src/**'], languageOptions: { globals: globals.node } },
];
