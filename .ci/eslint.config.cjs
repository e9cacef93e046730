// The type checker knows the browser's names, and reports unknown ones.
module.exports = [require('@eslint/js').configs.recommended, { rules: { 'no-undef': 'off' } }];
