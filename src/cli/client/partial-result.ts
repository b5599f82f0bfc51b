/** When a gateway cannot reach every cell, its error includes the results of the others. */
import { RefusalError } from './fetch-json.ts';

/** Returns the fields of the response that `error` carries, if any. */
export const getPartialResult = <Response>(error: unknown): Partial<Response> =>
  error instanceof RefusalError ? (error.said as Partial<Response>) : {};
