/** Scans the bytes of a block for the spans that meet a condition and start in a time range. */
import { limits } from '../../common/limits.ts';
import { SpanFields } from '../../otlp/span-fields.ts';
import type { BlockScope } from '../../store/blocks/scope-table.ts';
import { SpanCursor } from '../../store/blocks/span-cursor.ts';
import { SubstringFinder } from '../filter/substring-finder.ts';
import { compileSpanCondition, type ScopeMatcher, type SpanMatcher } from '../filter/span-matcher.ts';
import type { SpanCondition } from '../language/query.ts';
import type { TimeRangeNs } from '../time-range.ts';
import type { OpenBlock } from './block-cache.ts';

/** `fields` describes the span in `bytes`, and is overwritten after the call. */
export type SpanVisitor = (scope: BlockScope, bytes: Buffer, fields: SpanFields) => void;

const spansPerYield = 32;

export class BlockScan {
  readonly #matcher: SpanMatcher;
  readonly #time: TimeRangeNs;
  readonly #fields = new SpanFields();
  /** The buffer for decompressing frames that are only searched for the required substring. */
  readonly #scratch = new Uint8Array(limits.frameRawBytesTarget + 1);

  /** Throws a PatternError if the condition has an invalid or oversized pattern. */
  constructor(condition: SpanCondition, time: TimeRangeNs) {
    this.#matcher = compileSpanCondition(condition);
    this.#time = time;
  }

  /** `frameMask` selects the frames to scan. See `CandidateFrames`. */
  *scan(block: OpenBlock, frameMask: number, visit: SpanVisitor): Generator<void, void, void> {
    const frameNumbers = yield* block.findFrames(this.#matcher.requiredSubstring, frameMask, this.#scratch);
    if (frameNumbers.length === 0) return;
    const { scopes } = block.reader;
    const matchers: ScopeMatcher[] = [];
    const fields = this.#fields;
    const { fromNs, toNs } = this.#time;
    let spanCount = 0;
    for (const frameNumber of frameNumbers) {
      const { raw, end } = block.frame(frameNumber);
      const bytes = Buffer.from(raw.buffer, raw.byteOffset, raw.length);
      const substringFinder = new SubstringFinder(bytes);
      for (const cursor = new SpanCursor(raw, 0, end); cursor.next();) {
        spanCount += 1;
        if (spanCount % spansPerYield === 0) yield;
        const scope = scopes[cursor.scope] as BlockScope;
        const matcher = (matchers[cursor.scope] ??= this.#matcher.forScope(scope));
        if (matcher.verdict === 'none') continue;
        if (matcher.requiredSubstring !== null && !substringFinder.contains(matcher.requiredSubstring, cursor))
          continue;
        fields.read(bytes, cursor.start, cursor.end);
        if (matcher.verdict === 'some' && !matcher.matches(bytes, fields)) continue;
        const startNs = fields.startNs;
        if (startNs >= fromNs && startNs <= toNs) visit(scope, bytes, fields);
      }
      yield;
    }
  }
}
