/**
 * `--redact-prompts`: reduces GenAI spans to their metadata.
 *
 * The filter fails closed. It is driven by the OTLP schema, and a string field that has no rule here is removed, as is
 * any field that the schema does not define. Resources, other scopes and other spans lose only attributes that have
 * GenAI names.
 *
 * Every log record is filtered like a GenAI span. A record arrives without its span, so nothing shows that it does not
 * belong to a model call, or that its body or exception message does not quote a prompt.
 */
import type { AttributeNames } from '../attribute-names.ts';
import { decodeLatin1 } from '../encoded-fields.ts';
import {
  isAllowedAttribute,
  isAllowedEventName,
  isAllowedSpanName,
  isRecordMetadata,
  isSingleWord,
} from './genai-allowlist.ts';
import { classifyAttribute, classifySpan, verdicts } from './genai-detection.ts';
import { getExemptNames, type RedactionRules } from './redaction-rules.ts';
import { keyValue, type MessageSchema, resourceSpans, scopeSpans, span } from '../schema.ts';
import { encodeBytesField, WireReader, wireTypes } from '../wire.ts';

/** The new value of a field. Null removes the field, and undefined leaves it unchanged. */
export type Replacement = Uint8Array | null | undefined;

type StringRule = (text: Uint8Array) => Replacement;

type FieldRule =
  | { readonly kind: 'number' | 'id' }
  | { readonly kind: 'attribute'; readonly isInRecord: boolean }
  | { readonly kind: 'message'; readonly fields: FieldRules }
  | { readonly kind: 'text'; readonly replace: StringRule };

/** Indexed by field number. */
type FieldRules = readonly (FieldRule | undefined)[];

export const redactedName = Buffer.from('redacted');
const maxIdBytes = 16;

const keepString: StringRule = () => undefined;
const removeString: StringRule = () => null;

/** Rules for string fields. Any other string field, such as `Status.message`, is removed. */
const stringRules: Readonly<Record<string, StringRule>> = {
  'ScopeSpans.schemaUrl': keepString,
  'InstrumentationScope.name': keepString,
  'InstrumentationScope.version': keepString,
  'Span.name': (name) => (isAllowedSpanName(name) ? undefined : redactedName),
  'Span.traceState': keepSamplingThreshold,
  'Event.name': (name) => (isAllowedEventName(name) ? undefined : redactedName),
};

const keepSingleWord: StringRule = (name) => (isSingleWord(name) ? undefined : redactedName);

/** In a stored log record, both of these fields hold the event name, which identifies a type of event. */
const recordStringRules: typeof stringRules = { 'Span.name': keepSingleWord, 'Event.name': keepSingleWord };

const spanRules = compileRules(span);
const recordRules = compileRules(span, true);
const scopeRules = compileRules(scopeSpans);
const resourceRules = compileRules(resourceSpans);

export class GenAiFilter {
  readonly #exemptNames: AttributeNames;
  readonly #onRemoved: (attribute: Uint8Array) => void;

  /** `onRemoved` receives the KeyValue message of each removed attribute. */
  constructor(rules: RedactionRules, onRemoved: (attribute: Uint8Array) => void) {
    this.#exemptNames = getExemptNames(rules);
    this.#onRemoved = onRemoved;
  }

  /** Filters the span in bytes[start, end). Like the other methods, it returns null if nothing changes. */
  filterSpan(bytes: Uint8Array, start: number, end: number, hasGenAiScope: boolean): Uint8Array | null {
    const verdict = hasGenAiScope ? verdicts.genAi : classifySpan(bytes, start, end);
    if (verdict === verdicts.ordinary) return null;
    return this.#filterMessage(spanRules, bytes.subarray(start, end), verdict === verdicts.genAi);
  }

  /** Filters a stored log record (../logs/stored-record.ts). */
  filterRecord(record: Uint8Array): Uint8Array | null {
    return this.#filterMessage(recordRules, record, true);
  }

  filterScope(scopeBytes: Uint8Array, isGenAi: boolean): Uint8Array | null {
    return this.#filterMessage(scopeRules, scopeBytes, isGenAi);
  }

  /**
   * A resource describes the process and is shared with non-GenAI spans, so the allowlist applies only to its
   * attributes with GenAI names.
   */
  filterResource(resourceBytes: Uint8Array): Uint8Array | null {
    return this.#filterMessage(resourceRules, resourceBytes, false);
  }

  #filterMessage(rules: FieldRules, message: Uint8Array, isGenAi: boolean): Uint8Array | null {
    const reader = new WireReader(message);
    const chunks: Uint8Array[] = [];
    let copyStart = 0;
    while (reader.offset < message.length) {
      const fieldOffset = reader.offset;
      const tag = reader.readTag();
      const rule = rules[tag >>> 3];
      let replacement: Replacement;
      if (rule === undefined || (tag & 7) !== wireTypes.bytes) {
        reader.skip(tag);
        if (rule === undefined && isGenAi) replacement = null;
      } else {
        const length = reader.readLength();
        reader.advance(length);
        replacement = this.#filterField(rule, message, reader.offset - length, reader.offset, isGenAi);
      }
      if (replacement === undefined) continue;
      if (fieldOffset > copyStart) chunks.push(message.subarray(copyStart, fieldOffset));
      if (replacement !== null) chunks.push(encodeBytesField(tag >>> 3, replacement));
      copyStart = reader.offset;
    }
    return copyStart === 0 ? null : Buffer.concat([...chunks, message.subarray(copyStart)]);
  }

  #filterField(rule: FieldRule, message: Uint8Array, start: number, end: number, isGenAi: boolean): Replacement {
    switch (rule.kind) {
      case 'attribute':
        if (!isGenAi && classifyAttribute(message, start, end) === verdicts.ordinary) return undefined;
        if (isAllowedAttribute(message, start, end, this.#exemptNames)) return undefined;
        if (rule.isInRecord && isRecordMetadata(message.subarray(start, end))) return undefined;
        this.#onRemoved(message.subarray(start, end));
        return null;
      case 'message':
        return this.#filterMessage(rule.fields, message.subarray(start, end), isGenAi) ?? undefined;
      case 'text':
        return isGenAi ? rule.replace(message.subarray(start, end)) : undefined;
      case 'id':
        // Ingest validates only the span's own IDs, so an oversized parent or link ID could carry content.
        return isGenAi && end - start > maxIdBytes ? null : undefined;
      default:
        return undefined;
    }
  }
}

function compileRules(schema: MessageSchema, isInRecord = false): FieldRules {
  const textRules = isInRecord ? recordStringRules : stringRules;
  const rules: (FieldRule | undefined)[] = [];
  for (const { number, name, type, message } of schema.fields) {
    if (message === keyValue) rules[number] = { kind: 'attribute', isInRecord };
    else if (message !== null) rules[number] = { kind: 'message', fields: compileRules(message, isInRecord) };
    else if (type === 'string' || type === 'bytes')
      rules[number] = { kind: 'text', replace: textRules[`${schema.name}.${name}`] ?? removeString };
    else rules[number] = { kind: type === 'id' ? 'id' : 'number' };
  }
  return rules;
}

/**
 * Span counts are extrapolated from the threshold of the OpenTelemetry sampler, so that entry of the trace state is
 * kept.
 */
function keepSamplingThreshold(traceState: Uint8Array): Replacement {
  const otelMember = decodeLatin1(traceState)
    .split(',')
    .find((member) => member.trimStart().startsWith('ot='));
  const [threshold] = /(?<=[=;])th:[\da-f]{1,14}(?=[;\s]|$)/.exec(otelMember ?? '') ?? [];
  return threshold === undefined ? null : Buffer.from(`ot=${threshold}`);
}
