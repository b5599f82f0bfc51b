/** A button that continues the search in the archive, with an estimate of how much data that would read. */
import type { ArchiveScanEstimate } from '../../../src/common/api-types.ts';
import { getJson } from '../../api.ts';
import { formatBytes, pluralize } from '../../format.ts';
import { useRequest } from '../../shared/use-request.ts';
import { replaceParameters } from '../../router.ts';
import { buildScopeParameters, defersArchive, loadNextPage, type SearchCriteria } from './search.ts';

export function ArchiveSearchButton({ criteria }: { readonly criteria: SearchCriteria }) {
  const { q, from, to } = buildScopeParameters(criteria);
  const { value: estimate } = useRequest(JSON.stringify([q, from, to]), (signal) =>
    getJson<ArchiveScanEstimate>('/api/v1/traces/archived', { q, from, to }, signal),
  );
  // Archived traces can rank anywhere in the other orders, so those lists start again.
  const search = defersArchive(criteria) ? () => replaceParameters({ archive: 'true' }) : loadNextPage;
  return (
    <>
      <button onClick={search}>Search the archive</button>
      {estimate === null || estimate.files === 0
        ? null
        : ` This reads at most ${formatBytes(estimate.bytes)} in ${pluralize(estimate.files, 'file')}.`}
    </>
  );
}
