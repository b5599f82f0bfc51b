/** The button that goes on in the archive. It first says what that would read. */
import type { ArchiveReach } from '../../../src/common/http-answers.ts';
import { replaceParameters } from '../../router.ts';
import { getJson } from '../../api.ts';
import { formatBytes, pluralize } from '../../format.ts';
import { useRequest } from '../../shared/use-request.ts';
import { parametersOf, type Wanted } from './search.ts';

export function ArchiveOffer({ wanted }: { readonly wanted: Wanted }) {
  const { q, from, to } = parametersOf(wanted);
  const { value: reach } = useRequest(JSON.stringify([q, from, to]), (signal) =>
    getJson<ArchiveReach>('/api/v1/traces/archived', { q, from, to }, signal),
  );
  if (reach === null || reach.files === 0) return null;
  return (
    <>
      <button onClick={() => replaceParameters({ archive: 'true' })}>Search the archive</button> It reads at most{' '}
      {formatBytes(reach.bytes)} in {pluralize(reach.files, 'file')}.
    </>
  );
}
