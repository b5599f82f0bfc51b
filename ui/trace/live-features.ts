/** Optional features of the trace page, most of which need a server. Saved traces omit them to stay small. */
import type { ComponentType } from 'preact';
import type { RecordedProvenance } from '../../src/otlp/provenance.ts';
import type { SpanLinksProps } from './links/span-links.tsx';
import type { LogLinkFields } from '../../src/common/log-link.ts';
import type { MinimapViewProps } from './minimap-view.tsx';
import type { createAttributeLinks } from './values/attribute-links.ts';
import type { SpanLatencyRankProps } from './span-latency-rank.tsx';

export interface LiveFeatures {
  readonly Minimap: ComponentType<MinimapViewProps>;
  /** Returns a link to all turns of a conversation. */
  readonly buildConversationLink: (conversation: string) => string;
}

/** Features of the details panel. */
export interface LiveSpanFeatures {
  /** `LogLink` links to the span's logs, and `Logs` shows them inline. Both need the log URL template setting. */
  readonly LogLink: ComponentType<LogLinkFields>;
  readonly Logs: ComponentType<LogLinkFields>;
  /** Links to the traces of a tenant or a writer. */
  readonly ProvenanceLink: ComponentType<{ readonly field: keyof RecordedProvenance; readonly name: string }>;
  readonly createAttributeLinks: typeof createAttributeLinks;
  /** Producers and consumers of a message in other traces. */
  readonly Links: ComponentType<SpanLinksProps>;
  readonly LatencyRank: ComponentType<SpanLatencyRankProps>;
}
