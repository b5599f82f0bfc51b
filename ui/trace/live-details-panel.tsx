/** The details panel, extended with the features that need a server. */
import { lazy } from '../shared/lazy.tsx';
import { DetailsPanel, type DetailsPanelProps } from './details-panel.tsx';
import type { LiveSpanFeatures } from './live-features.ts';
import { buildLogLink } from './log-link.ts';
import { SpanLatencyRank } from './span-latency-rank.tsx';
import { createAttributeLinks } from './values/attribute-links.ts';

const spanFeatures: LiveSpanFeatures = {
  buildLogLink,
  createAttributeLinks,
  Logs: lazy(async () => (await import('./logs/span-logs.tsx')).SpanLogs),
  Links: lazy(async () => (await import('./links/span-links.tsx')).SpanLinks),
  LatencyRank: SpanLatencyRank,
};

export const LiveDetailsPanel = (props: DetailsPanelProps) => <DetailsPanel {...props} spanFeatures={spanFeatures} />;
