/** Finds the spans that meet a condition and start in some time, in the bytes of one block after the other. */
import { limits } from '../../common/limits.ts';
import { SpanFields } from '../../otlp/span-fields.ts';
import type { Scope } from '../../store/blocks/scope-table.ts';
import { SpanCursor } from '../../store/blocks/span-cursor.ts';
import { NeedleFinder } from '../filter/needle-finder.ts';
import { compileSpanCondition, type ScopeMatcher, type SpanMatcher } from '../filter/span-matcher.ts';
import type { SpanCondition } from '../language/query.ts';
import type { TimeRangeNs } from '../time-range.ts';
import type { OpenBlock } from './open-blocks.ts';

/** `fields` has read the span in `bytes`, and holds the next one afterwards. */
export type TakeSpan = (scope: Scope, bytes: Buffer, fields: SpanFields) => void;

/** Spans that are checked without a pause. */
const spansPerStep = 32;

export class BlockScan {
  readonly #matcher: SpanMatcher;
  readonly #time: TimeRangeNs;
  readonly #fields = new SpanFields();
  /** For a frame that is only looked through. */
  readonly #room = new Uint8Array(limits.frameRawBytesTarget + 1);

  /** Throws a PatternError if the condition has a pattern that is wrong or too large. */
  constructor(condition: SpanCondition, time: TimeRangeNs) {
    this.#matcher = compileSpanCondition(condition);
    this.#time = time;
  }

  /** `frames`: see `Candidate`. A job that can pause. */
  *searching(block: OpenBlock, frames: number, take: TakeSpan): Generator<void, void, void> {
    const numbers = yield* block.framesWith(this.#matcher.needle, frames, this.#room);
    if (numbers.length === 0) return;
    const { scopes } = block.reader;
    const matchers: ScopeMatcher[] = [];
    const fields = this.#fields;
    const { fromNs, toNs } = this.#time;
    let spans = 0;
    for (const number of numbers) {
      const { raw, end } = block.frame(number);
      const bytes = Buffer.from(raw.buffer, raw.byteOffset, raw.length);
      const needles = new NeedleFinder(bytes);
      for (const cursor = new SpanCursor(raw, 0, end); cursor.next();) {
        spans += 1;
        if (spans % spansPerStep === 0) yield;
        const scope = scopes[cursor.scope] as Scope;
        const matcher = (matchers[cursor.scope] ??= this.#matcher.forScope(scope));
        if (matcher.verdict === 'none') continue;
        if (matcher.needle !== null && !needles.isIn(matcher.needle, cursor)) continue;
        fields.read(bytes, cursor.start, cursor.end);
        if (matcher.verdict === 'some' && !matcher.matches(bytes, fields)) continue;
        const startNs = fields.startNs;
        if (startNs >= fromNs && startNs <= toNs) take(scope, bytes, fields);
      }
      yield;
    }
  }
}
