/** Optional features of the trace page, most of which need a server. Saved traces omit them to stay small. */
import type { ComponentType } from 'preact';
import type { SpanLinksProps } from './links/span-links.tsx';
import type { buildLogLink } from './log-link.ts';
import type { SpanLogsProps } from './logs/span-logs.tsx';
import type { DrawingProps } from './rows-view.tsx';
import type { SlownessProps } from './slowness.tsx';

export interface LiveFeatures {
  readonly Flame: ComponentType<DrawingProps>;
  readonly Logs: ComponentType<SpanLogsProps>;
  readonly buildLogLink: typeof buildLogLink;
  /** Producers and consumers of a message in other traces. */
  readonly Links: ComponentType<SpanLinksProps>;
  readonly Slowness: ComponentType<SlownessProps>;
}
