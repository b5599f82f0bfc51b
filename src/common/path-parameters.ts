/** Which names a client can put into the path of an API request. */
import { limits } from './limits.ts';

/**
 * The server's router ignores empty segments, and limits the length of a parameter after decoding it. It accepts `.`
 * and `..`, but a caller that uses `fetch` must exclude those too.
 */
export const canBePathParameter = (name: string): boolean => name !== '' && name.length <= limits.keyBytesMax;
