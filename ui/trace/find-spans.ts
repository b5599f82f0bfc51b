/**
 * Finds the spans that show a text anywhere in their details: names, IDs, attributes of any type, events, links or the
 * resource. Case is ignored in every script. `key=value` also matches an attribute with exactly that value.
 *
 * The first search decodes each span into one folded string, in which an attribute is `\0key\x01value\0`.
 */
import { spanKindNames, type SpanColumnTable } from './span-columns.ts';
import { decodeEnvelopeDetails, decodeOwnDetails, type DisplayAttribute } from './span-details.ts';

/** Returns one flag per span, set to 1 if the span matches. */
export type SpanFinder = (text: string) => Uint8Array;

/** `columns` may still grow. */
export function createSpanFinder(columns: SpanColumnTable): SpanFinder {
  const spanTexts: string[] = [];
  const envelopeTexts: string[] = [];
  return (text) => {
    const matches = new Uint8Array(columns.count);
    const term = text.trim();
    if (term === '') return matches;
    while (spanTexts.length < columns.count) spanTexts.push(describeSpan(columns, spanTexts.length));
    while (envelopeTexts.length < columns.envelopes.length)
      envelopeTexts.push(describeEnvelope(columns, envelopeTexts.length));
    const [, key, value = ''] = /^([^=]+)=(.*)$/s.exec(term) ?? [];
    const attributeTerms = key === undefined ? [] : [`\0${key}\x01${value === '' ? '' : `${normalizeValue(value)}\0`}`];
    const terms = [term, ...attributeTerms].map(foldCase);
    const isMatch = (candidate: string): boolean => terms.some((folded) => candidate.includes(folded));
    const envelopeMatches = envelopeTexts.map(isMatch);
    return matches.map((_, span) =>
      Number(envelopeMatches[columns.arrays.envelope[span] as number] === true || isMatch(spanTexts[span] as string)),
    );
  };
}

/** Upper case unifies `ß` and `ss`, both Greek sigmas, and the Turkish `ı`. The dot of `İ` remains, and is removed. */
const foldCase = (text: string): string =>
  text.normalize('NFKC').toLowerCase().toUpperCase().replaceAll('I\u0307', 'I');

function describeSpan(columns: SpanColumnTable, span: number): string {
  const { name, spanId, statusMessage, attributes, events, links } = decodeOwnDetails(columns, span);
  return joinTexts(
    [
      name,
      spanId,
      statusMessage,
      spanKindNames[columns.arrays.kind[span] as number] ?? '',
      ...events.map((event) => event.name),
      ...links.map((link) => link.spanId),
    ],
    [...attributes, ...[...events, ...links].flatMap((item) => item.attributes)],
  );
}

function describeEnvelope(columns: SpanColumnTable, envelope: number): string {
  const { scope, provenance, resource } = decodeEnvelopeDetails(columns, envelope);
  return joinTexts([scope, provenance.tenant ?? '', provenance.writer ?? ''], resource);
}

const joinTexts = (texts: readonly string[], attributes: readonly DisplayAttribute[]): string =>
  foldCase(['', ...texts, ...attributes.map(describeAttribute), ''].join('\0'));

function describeAttribute({ key, value }: DisplayAttribute): string {
  const normalized = normalizeValue(value);
  // The details panel shows JSON without its escapes.
  const variants = normalized === value ? [] : new Set([value, unescapeJson(value)]);
  return [`${key}\x01${normalized}`, ...variants].join('\0');
}

/** Arrays and maps are compared without quotes or whitespace, so that `[a, b]` matches. */
const normalizeValue = (value: string): string =>
  /^\s*[[{]/.test(value) ? value.replaceAll(/["\\\s]/g, '') : value.trim();

/** JSON that is nested in JSON has several backslashes. The lookbehind keeps a long run of them linear. */
const unescapeJson = (text: string): string =>
  text.replaceAll(/(?<!\\)\\+(?:u([\da-f]{4})|(["/]))/gi, (_, hex: string | undefined, character: string) =>
    hex === undefined ? character : String.fromCharCode(Number.parseInt(hex, 16)),
  );
