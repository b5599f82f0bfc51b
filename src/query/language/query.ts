/**
 * What a search asks for, as a tree. `parse-query.ts` makes it from text; docs/search.md has the language.
 *
 * A trace matches a query if it meets its trace condition. Most trace conditions say that some span of the trace meets a
 * span condition. All parts of a span condition hold on the same span.
 */

import type { Speaker } from '../../otlp/agents/said.ts';
import type { SpanFields } from '../../otlp/span-fields.ts';
import type { Scope } from '../../store/blocks/scope-table.ts';

export interface Query {
  readonly traces: TraceCondition;
  /** `last:1h`: only spans that started in this time before the search; null: as the request says. */
  readonly lastMs: number | null;
  /** There if one of the patterns sees only so many bytes at the beginning of a value (pattern.ts). */
  readonly patternBytes?: number;
}

export type TraceCondition =
  | { readonly kind: 'and' | 'or'; readonly of: readonly TraceCondition[] }
  /** Some span of the trace meets the condition. */
  | { readonly kind: 'some'; readonly spans: SpanCondition }
  /** No span of the trace meets the condition. */
  | { readonly kind: 'none'; readonly spans: SpanCondition }
  /** The time from the first start to the last end of the trace. */
  | { readonly kind: 'duration'; readonly compare: Comparison; readonly ns: bigint };

export type Comparison = '<' | '<=' | '>' | '>=' | '=';

export type SpanCondition =
  | SingleCondition
  /** `and` of nothing holds for every span. */
  | { readonly kind: 'and' | 'or'; readonly of: readonly SpanCondition[] }
  | { readonly kind: 'not'; readonly of: SpanCondition }
  /** `of` holds, and `passes` agrees. For conditions that only another language has, such as TraceQL. */
  | {
      readonly kind: 'checked';
      readonly of: SpanCondition;
      readonly passes: SpanCheck;
      /** What every span that passes has in its bytes; absent: nothing is known. */
      readonly needle?: Buffer | null;
    };

export const everySpan: SpanCondition = { kind: 'and', of: [] };

/** A condition that consists of no others. condition-kinds.ts describes each kind. */
export type SingleCondition =
  /** The resource attribute service.name ('' if absent), and the name of the span. */
  | { readonly kind: 'service' | 'operation'; readonly test: TextTest }
  /** The resource attribute service.version, and what the span called (otlp/called-address.ts). '' if there is none. */
  | { readonly kind: 'version' | 'to'; readonly test: TextTest }
  /** SpanKind of OTLP: 0 unspecified, 1 internal, 2 server, 3 client, 4 producer, 5 consumer. */
  | { readonly kind: 'span-kind'; readonly value: number }
  /** Status.code of OTLP: 0 unset, 1 ok, 2 error. */
  | { readonly kind: 'status'; readonly value: number }
  /** The span belongs to this trace: 32 hex digits in lower case. */
  | { readonly kind: 'trace-id'; readonly id: string }
  /** The text is anywhere in the span, its resource or its scope (written-text.ts). */
  | {
      readonly kind: 'text';
      readonly text: string;
      /** Only in what was said to and by an AI agent: by whom, or null for anybody. Absent: anywhere. */
      readonly by?: Speaker | null;
    }
  /** The span has no parent. */
  | { readonly kind: 'root' }
  /** End minus start; 0 if the span ends before it starts. */
  | { readonly kind: 'duration'; readonly compare: Comparison; readonly ns: bigint }
  /**
   * An attribute of the span, one of its events or links, its scope or its resource. One that passes is enough. `key` null: any
   * attribute.
   */
  | { readonly kind: 'attribute'; readonly key: string | null; readonly test: ValueTest };

/** `fields` has read the span in `bytes`. */
export type SpanCheck = (scope: Scope, bytes: Uint8Array, fields: SpanFields) => boolean;

export type TextTest =
  | { readonly kind: 'equals'; readonly text: string }
  | { readonly kind: 'prefix'; readonly text: string }
  | PatternTest;

/** An RE2 pattern, found anywhere in the text. */
export interface PatternTest {
  readonly kind: 'pattern';
  readonly pattern: string;
  /** For callers that must know when a complex pattern did not read a whole text (pattern.ts). */
  readonly scan?: {
    /** The pattern reads this many times as much as usual. */
    readonly workFactor: number;
    /** Called if the result depends on the unread rest of a text. Returns the result to assume. */
    readonly onUndecided: () => boolean;
  };
}

export type ValueTest =
  | { readonly kind: 'exists' }
  /**
   * The value as text is `text`: a string; an integer in decimal; true or false. A double is compared as a number. If
   * `isText`, only strings count. An array passes if one of its elements does.
   */
  | { readonly kind: 'equals'; readonly text: string; readonly isText: boolean }
  /** For integers, doubles, and strings that are a number. */
  | {
      readonly kind: 'compare';
      readonly compare: '<' | '<=' | '>' | '>=';
      /** A bigint if a number could not be exact. */
      readonly value: number | bigint;
    }
  /** For strings. */
  | { readonly kind: 'prefix'; readonly text: string }
  | PatternTest;
