/**
 * Every process runs without V8's fast API calls, because they can abort it with "Lazy deopt after a fast API call with
 * return value is unsupported".
 *
 * V8 keeps the bytes of a typed array of up to 64 bytes on its heap. `zlib.crc32`, `Buffer.compare`, `equals` and `copy`
 * move them off the heap, which can start a collection. If that deoptimizes the caller during a fast call, V8 aborts.
 * Libraries and Node.js itself make such calls too, so avoiding small arrays would not suffice.
 */
import { setFlagsFromString } from 'node:v8';

export const noFastApiCallsFlag = '--no-turbo-fast-api-calls';

/** Applies to the code that any thread optimizes from now on, but not to child processes. */
export function disableFastApiCalls(): void {
  setFlagsFromString(noFastApiCallsFlag);
}
