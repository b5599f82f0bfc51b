/** Downloads all groups of an Explore result, with their totals or their time series. */
import type { TableFormat } from '../../../src/common/export-stream.ts';
import { buildRequestPath } from '../../api.ts';
import { formatTime } from '../../format.ts';
import { settings } from '../../settings.ts';
import { download, fetchExport } from '../../shared/download.tsx';
import { toTimeParameters } from './explore-rows.ts';
import { type ExploreResult, formatListParameters, formatStep } from './fetch-result.ts';

export function downloadResult(
  result: ExploreResult,
  content: 'totals' | 'time series',
  format: TableFormat,
): Promise<void> {
  const { query, range } = result;
  const { q, over, upTo, sort, order, estimate, archive } = query;
  const time = {
    ...toTimeParameters(range),
    timeZone: settings.peek().zone,
    step: content === 'time series' ? formatStep(result) : null,
  };
  const path = buildRequestPath('/api/v1/export/groups', {
    q,
    over,
    upTo,
    sort,
    order,
    estimate,
    archive,
    ...time,
    format: format === 'csv' ? null : format,
  });
  const name = `explore ${content} ${formatTime(range.from, settings.peek().zone, { date: true, fraction: false })}`;
  return download(name, format, (control) => fetchExport(`${path}&${formatListParameters(query)}`, control));
}
