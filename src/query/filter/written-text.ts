/**
 * A text anywhere in a stored message: in names, keys and values of any length, also inside maps. It is found as it is, as JSON
 * writes it, and with `\u00fc` for `ü`, as Python does. Arguments of tools are often JSON inside JSON, so this counts, too.
 */
import type { MessageSchema } from '../../otlp/schema.ts';
import { type JsonObject, readObject } from '../../otlp/read-object.ts';
import { WireReader } from '../../otlp/wire.ts';

/** Parts of a resource or scope that describe it, and are the same on nearly all spans. */
const descriptions = new Set(['schemaUrl', 'entityRefs']);

export class WrittenText {
  /** The longest part that is the same in all forms; empty: there is none. */
  readonly common: Buffer;
  readonly #forms: readonly { readonly text: string; readonly bytes: Buffer }[];

  constructor(text: string) {
    const once = [inJson(text), inAscii(inJson(text))];
    const twice = [...once.map(inJson), inAscii(inJson(inJson(text)))];
    this.#forms = [...new Set([text, ...once, ...twice])].map((form) => ({ text: form, bytes: Buffer.from(form) }));
    const runs = text.match(/[ !#-[\]-~]+/g) ?? [];
    this.common = Buffer.from(runs.reduce((longest, run) => (run.length > longest.length ? run : longest), ''));
  }

  /** Whether one of the texts in the message in bytes[start, end) has it. */
  isIn(message: MessageSchema, bytes: Uint8Array, start: number, end: number): boolean {
    const part = Buffer.from(bytes.buffer, bytes.byteOffset + start, end - start);
    // Nearly all messages end here. In others, the bytes can also be tags, lengths, ids, or a field that a later one replaces.
    if (!this.#forms.some((form) => part.includes(form.bytes))) return false;
    return this.#isInObject(message, readObject(message, new WireReader(bytes, start, end)));
  }

  #isInObject({ fields }: MessageSchema, object: JsonObject): boolean {
    return fields.some(({ name, type, message }) => {
      if ((message === null && type !== 'string') || descriptions.has(name)) return false;
      return [object[name] ?? []].flat().some((value) => {
        if (typeof value === 'string') return this.#forms.some((form) => value.includes(form.text));
        return message !== null && typeof value === 'object' && this.#isInObject(message, value as JsonObject);
      });
    });
  }
}

const inJson = (text: string): string => JSON.stringify(text).slice(1, -1);
const inAscii = (text: string): string =>
  text.replaceAll(/[\u0080-\uffff]/g, (one) => `\\u${one.charCodeAt(0).toString(16).padStart(4, '0')}`);
