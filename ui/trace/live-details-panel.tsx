/** The details panel, extended with the features that need a server. */
import { formatQueryValue } from '../search-box/query-syntax.ts';
import { lazy } from '../shared/lazy.tsx';
import { DetailRow } from './detail-row.tsx';
import { DetailsPanel, type DetailsPanelProps } from './details-panel.tsx';
import type { LiveSpanFeatures } from './live-features.ts';
import { buildLogLink } from '../../src/common/log-link.ts';
import { SpanLatencyRank } from './span-latency-rank.tsx';
import { buildSearchLink, createAttributeLinks } from './values/attribute-links.ts';
import { logUrlTemplate } from '../team-settings.ts';

const SpanLogs = lazy(async () => (await import('./logs/span-logs.tsx')).SpanLogs);

const spanFeatures: LiveSpanFeatures = {
  createAttributeLinks,
  LogLink: (fields) => {
    const url = buildLogLink(logUrlTemplate.value, fields);
    return url === null ? null : (
      <DetailRow name="Logs">
        <a class="plain" href={url} target="_blank" rel="noreferrer noopener">
          Open logs
        </a>
      </DetailRow>
    );
  },
  Logs: (fields) => {
    const url = buildLogLink(logUrlTemplate.value, fields);
    return url === null ? null : <SpanLogs url={url} />;
  },
  ProvenanceLink: ({ field, name }) => (
    <a
      class="plain"
      href={buildSearchLink(`quorate.${field}:${formatQueryValue(name)}`)}
      aria-label={`Search traces of this ${field}`}
    >
      Search traces
    </a>
  ),
  Links: lazy(async () => (await import('./links/span-links.tsx')).SpanLinks),
  LatencyRank: SpanLatencyRank,
};

export const LiveDetailsPanel = (props: DetailsPanelProps) => <DetailsPanel {...props} spanFeatures={spanFeatures} />;
