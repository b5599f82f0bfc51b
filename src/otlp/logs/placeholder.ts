/**
 * Identifies the spans that a join creates for log records whose span is missing. The web UI shares this file, and
 * loads the joiner itself only for a trace that has records.
 */
import type { DecodedSpan } from '../read-trace.ts';

/** The boolean attribute that marks a span that stands in for a missing one. */
export const placeholderKey = 'quorate.placeholder';
/** The boolean attribute of a placeholder none of whose records has the W3C `sampled` flag. */
export const unsampledKey = 'quorate.unsampled';

export const isPlaceholder = ({ attributes }: Pick<DecodedSpan, 'attributes'>): boolean =>
  attributes.some(([key, value]) => key === placeholderKey && value === true);

export const isUnsampled = ({ attributes }: Pick<DecodedSpan, 'attributes'>): boolean =>
  attributes.some(([key, value]) => key === unsampledKey && value === true);

/**
 * The KeyValue message that marks a placeholder: the 19 bytes of its key, and the value true. It is a literal so that
 * the viewer for saved traces, which has a size budget, needs no encoder.
 */
export const placeholderKeyValue: Uint8Array = /* @__PURE__ */ new TextEncoder().encode(
  `\x0a\x13${placeholderKey}\x12\x02\x10\x01`,
);
export const unsampledKeyValue: Uint8Array = /* @__PURE__ */ new TextEncoder().encode(
  `\x0a\x11${unsampledKey}\x12\x02\x10\x01`,
);
