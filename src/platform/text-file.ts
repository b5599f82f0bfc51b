/**
 * Decodes user-edited text files. Windows editors and shells may save UTF-16, or prefix UTF-8 with a byte order mark.
 */

/** Invalid byte sequences become U+FFFD. */
export function decodeTextFile(bytes: Uint8Array): string {
  const [first, second] = bytes;
  const encoding =
    first === 0xff && second === 0xfe ? 'utf-16le' : first === 0xfe && second === 0xff ? 'utf-16be' : 'utf-8';
  return new TextDecoder(encoding).decode(bytes);
}
