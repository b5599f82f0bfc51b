/** Reads what a span is grouped by. */
import { getResourceAttributes, getScopeAttributes, type SpanFields } from '../../otlp/span-fields.ts';
import type { Scope } from '../../store/blocks/scope-table.ts';
import type { RollupLabels } from '../../store/blocks/rollups.ts';
import { AttributeMatcher } from '../filter/attribute-matcher.ts';
import type { GroupField, GroupKey } from '../language/group-key.ts';
import { spanKinds, statuses } from '../language/keywords.ts';
import { ScannedRows } from './scanned-rows.ts';
import { replacementCharacter } from '../filter/summary-predicates.ts';
import { decodeUtf8Range } from '../filter/string-predicates.ts';
import { joinInt64 } from '../filter/value-predicates.ts';

/** The groups of a span, each once. Empty: it has only values that no group can have. null: it lacks the attribute. */
export type GroupTexts = readonly string[] | null;

export interface GroupValues {
  /** `fields` has read the span in `bytes`. */
  ofSpan(scope: Scope, bytes: Buffer, fields: SpanFields): GroupTexts;
}

/** No query could name a longer value. */
export const valueCharactersMax = 1_024;
const none: readonly string[] = [];
/** If a block has too many series, some spans have any of these. */
export const namesOfOthers: ReadonlySet<GroupField> = new Set(['operation', 'version', 'to']);

export const groupValues = (key: GroupKey): GroupValues =>
  'field' in key ? new FieldValues(key.field) : new AttributeTexts(key.attribute);

/** The group of all spans with these labels. */
export function textOfLabels(field: GroupField, labels: RollupLabels): string | null {
  const { service, version, to, operation, isCut, kind, status, isOthers } = labels;
  if (isOthers && namesOfOthers.has(field)) return null;
  const texts = {
    service,
    version,
    to,
    // The last character may be cut in two.
    operation: isCut ? operation.replace(/\ufffd$/, '') : operation,
    kind: spanKinds[kind] ?? null,
    status: statuses[status] ?? null,
  };
  const text = texts[field];
  // Different names can look the same.
  return text?.includes(replacementCharacter) === true ? null : text;
}

class FieldValues implements GroupValues {
  readonly #field: GroupField;
  readonly #rows = new ScannedRows();
  readonly #known: (readonly string[])[] = [];

  constructor(field: GroupField) {
    this.#field = field;
  }

  ofSpan(scope: Scope, bytes: Buffer, fields: SpanFields): GroupTexts {
    const series = this.#rows.seriesOf(scope, bytes, fields);
    const labels = this.#rows.labels[series] ?? null;
    const text = labels === null ? null : textOfLabels(this.#field, labels);
    return (this.#known[series] ??= text === null ? none : [text]);
  }
}

class AttributeTexts implements GroupValues {
  readonly #found = new Set<string>();
  readonly #values: AttributeMatcher;
  readonly #exists: AttributeMatcher;
  readonly #shared = new WeakMap<Scope, GroupTexts>();

  constructor(key: string) {
    const note = (text: string): boolean => {
      if (text.length <= valueCharactersMax && !text.includes(replacementCharacter)) this.#found.add(text);
      // So the search for a value that passes goes on to the next.
      return false;
    };
    this.#values = new AttributeMatcher(key, {
      string: (bytes, start, end) => note(decodeUtf8Range(bytes, start, end)),
      bool: (value) => note(String(value)),
      integer: (high, low) => note(String(joinInt64(high, low))),
      // Adding zero turns negative zero into zero. No query finds NaN or an infinity.
      double: (value) => Number.isFinite(value) && note(String(value + 0)),
    });
    this.#exists = new AttributeMatcher(key, null);
  }

  ofSpan(scope: Scope, bytes: Buffer, { attributes }: SpanFields): GroupTexts {
    let shared = this.#shared.get(scope);
    if (shared === undefined) this.#shared.set(scope, (shared = this.#inScope(scope)));
    this.#found.clear();
    this.#values.matches(bytes, attributes);
    const own = [...this.#found];
    if (own.length > 0) return (shared ?? none).length === 0 ? own : [...new Set([...own, ...(shared ?? none)])];
    return shared ?? (this.#exists.matches(bytes, attributes) ? none : null);
  }

  #inScope({ resourceBytes, scopeBytes }: Scope): GroupTexts {
    const [resource, scope] = [getResourceAttributes(resourceBytes), getScopeAttributes(scopeBytes)];
    this.#found.clear();
    this.#values.matches(resourceBytes, resource);
    this.#values.matches(scopeBytes, scope);
    const exists = this.#exists.matches(resourceBytes, resource) || this.#exists.matches(scopeBytes, scope);
    return exists ? [...this.#found] : null;
  }
}
