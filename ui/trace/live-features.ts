/** Optional features of the trace page, most of which need a server. Saved traces omit them to stay small. */
import type { ComponentType } from 'preact';
import type { SpanLinksProps } from './links/span-links.tsx';
import type { buildLogLink } from './log-link.ts';
import type { SpanLogsProps } from './logs/span-logs.tsx';
import type { MinimapViewProps } from './minimap-view.tsx';
import type { VisualizationProps } from './waterfall-view.tsx';
import type { createAttributeLinks } from './values/attribute-links.ts';
import type { SpanLatencyRankProps } from './span-latency-rank.tsx';

export interface LiveFeatures {
  readonly Flame: ComponentType<VisualizationProps>;
  readonly Minimap: ComponentType<MinimapViewProps>;
  /** Returns a link to all turns of a conversation. */
  readonly buildStoryLink: (conversation: string) => string;
}

/** Features of the details panel. */
export interface LiveSpanFeatures {
  readonly Logs: ComponentType<SpanLogsProps>;
  readonly buildLogLink: typeof buildLogLink;
  readonly createAttributeLinks: typeof createAttributeLinks;
  /** Producers and consumers of a message in other traces. */
  readonly Links: ComponentType<SpanLinksProps>;
  readonly LatencyRank: ComponentType<SpanLatencyRankProps>;
}
