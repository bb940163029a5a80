// The packages from npm that sources import. They are not installed for TypeScript, so their exports have the type `any`.
declare module '@eslint/js';
declare module 'globals';
