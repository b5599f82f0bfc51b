/** Decodes the text files that users provide. They must be UTF-8, with or without a byte order mark. */

const problem = 'is not UTF-8 text: save it as UTF-8';

export class TextEncodingError extends Error {
  override readonly name = 'TextEncodingError';
  /** The message without the name of the file. */
  readonly problem = problem;

  constructor(fileName: string) {
    super(`${fileName} ${problem}`);
  }
}

/** Throws TextEncodingError. */
export function decodeTextFile(bytes: Uint8Array, fileName = 'the file'): string {
  // ASCII that is saved as UTF-16 is valid UTF-8, but the NUL after each character would change every secret and name.
  if (bytes.includes(0)) throw new TextEncodingError(fileName);
  try {
    return new TextDecoder('utf-8', { fatal: true }).decode(bytes);
  } catch {
    throw new TextEncodingError(fileName);
  }
}

/** Like `decodeTextFile`, for a certificate or key, which may also be binary. */
export function decodePemFile(bytes: Uint8Array, fileName: string): string {
  try {
    return decodeTextFile(bytes, fileName);
  } catch (error) {
    throw new Error(`${(error as Error).message}, or convert it from DER to PEM with openssl`, { cause: error });
  }
}
