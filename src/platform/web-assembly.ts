/**
 * Loads the WebAssembly that `make install` compiles. The module has no access to time, randomness or the disk, so the
 * simulator runs it unchanged.
 */
import { randomInt } from 'node:crypto';
import { readFileSync } from 'node:fs';

/** The Node.js typings omit WebAssembly, so this declares the parts that are used. */
declare const WebAssembly: {
  readonly Module: new (bytes: Uint8Array) => object;
  readonly Instance: new (module: object) => { readonly exports: unknown };
  readonly RuntimeError: new () => Error;
};

/** Seeds the hash tables whose keys clients choose. It affects their speed, but never a result or the simulator. */
export const hashSeed = randomInt(2 ** 31);

/** Whether a module has trapped, after which its state is undefined. */
export const isTrap = (error: unknown): error is Error => error instanceof WebAssembly.RuntimeError;

/** Compiles a module. Returns a factory that creates an instance with its own memory and returns its exports. */
export function loadWebAssembly(file: URL): () => unknown {
  let module: object;
  try {
    module = new WebAssembly.Module(readFileSync(file));
  } catch (error) {
    throw new Error(`${file.pathname} is missing or corrupt: run \`make install\` to build it`, { cause: error });
  }
  return () => new WebAssembly.Instance(module).exports;
}
