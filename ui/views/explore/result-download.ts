/** Downloads all groups of an Explore result, with their totals or their time series. */
import { buildRequestPath } from '../../api.ts';
import { formatTime } from '../../format.ts';
import { settings } from '../../settings.ts';
import { download, fetchExport } from '../../shared/download.tsx';
import { getZoneName } from '../../shared/period.ts';
import { toTimeParameters } from './explore-rows.ts';
import { type ExploreResult, formatListParameters, formatStep } from './fetch-result.ts';

export function downloadResult(result: ExploreResult, includesSeries: boolean): Promise<void> {
  const { query, range } = result;
  const { q, over, upTo, sort, order, estimate } = query;
  const time = {
    ...toTimeParameters(range),
    timeZone: getZoneName(),
    step: includesSeries ? formatStep(result) : null,
  };
  const path = buildRequestPath('/api/v1/export/groups', { q, over, upTo, sort, order, estimate, ...time });
  const name = `explore ${formatTime(range.from, settings.peek().zone, { date: true, fraction: false })}`;
  return download(name, 'csv', (control) => fetchExport(`${path}&${formatListParameters(query)}`, control));
}
