/**
 * Full-text search in a stored message: in names, keys and values of any length, including nested maps. The search
 * text matches literally, JSON-escaped, or with non-ASCII characters escaped as Python does (`\u00fc` for `ü`). Tool
 * arguments are often JSON inside JSON, so doubly escaped forms match too.
 */
import type { MessageSchema } from '../../otlp/schema.ts';
import { type JsonObject, readObject } from '../../otlp/read-object.ts';
import { WireReader } from '../../otlp/wire.ts';

/** Metadata of a resource or scope, which is the same for nearly all spans. */
const ignoredFields = new Set(['schemaUrl', 'entityRefs']);

export class FullTextMatcher {
  /** The longest substring that the text and all its escaped forms share. It can be empty. */
  readonly commonSubstring: Buffer;
  /** Whether a string matches exactly if its bytes contain one of `encodedForms`. */
  readonly isDecidedByBytes: boolean;
  readonly #forms: readonly { readonly text: string; readonly bytes: Buffer }[];

  constructor(text: string) {
    const escapedOnce = [escapeJson(text), escapeNonAscii(escapeJson(text))];
    const escapedTwice = [...escapedOnce.map(escapeJson), escapeNonAscii(escapeJson(escapeJson(text)))];
    this.#forms = [...new Set([text, ...escapedOnce, ...escapedTwice])].map((form) => ({
      text: form,
      bytes: Buffer.from(form),
    }));
    // Decoding replaces invalid bytes, and can drop a byte order mark.
    this.isDecidedByBytes = text.isWellFormed() && !/[\ufeff\ufffd]/.test(text);
    const unescapedRuns = text.match(/[ !#-[\]-~]+/g) ?? [];
    this.commonSubstring = Buffer.from(
      unescapedRuns.reduce((longest, run) => (run.length > longest.length ? run : longest), ''),
    );
  }

  /** Every matching message contains one of these. */
  get encodedForms(): Buffer[] {
    return this.#forms.map(({ bytes }) => bytes);
  }

  /** Whether any string in the message in bytes[start, end) contains the text. */
  matches(message: MessageSchema, bytes: Uint8Array, start: number, end: number): boolean {
    const encoded = Buffer.from(bytes.buffer, bytes.byteOffset + start, end - start);
    // This rejects nearly all messages. A hit still needs decoding, because it may lie in a tag, a length, an ID or a
    // superseded duplicate of a field (in protobuf, the last value wins).
    if (!this.#forms.some((form) => encoded.includes(form.bytes))) return false;
    return this.#matchesObject(message, readObject(message, new WireReader(bytes, start, end)));
  }

  #matchesObject({ fields }: MessageSchema, object: JsonObject): boolean {
    return fields.some(({ name, type, message }) => {
      if ((message === null && type !== 'string') || ignoredFields.has(name)) return false;
      return [object[name] ?? []].flat().some((value) => {
        if (typeof value === 'string') return this.#forms.some((form) => value.includes(form.text));
        return message !== null && typeof value === 'object' && this.#matchesObject(message, value as JsonObject);
      });
    });
  }
}

const escapeJson = (text: string): string => JSON.stringify(text).slice(1, -1);
const escapeNonAscii = (text: string): string =>
  text.replaceAll(/[\u0080-\uffff]/g, (character) => `\\u${character.charCodeAt(0).toString(16).padStart(4, '0')}`);
