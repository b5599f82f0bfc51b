/** The button that goes on in the archive. It first says what that would read. */
import type { ArchiveReach } from '../../../src/common/http-answers.ts';
import { amend } from '../../address.ts';
import { getJson } from '../../api.ts';
import { bytesText, counted } from '../../format.ts';
import { useAnswer } from '../../parts/use-answer.ts';
import { parametersOf, type Wanted } from './search.ts';

export function ArchiveOffer({ wanted }: { readonly wanted: Wanted }) {
  const { q, from, to } = parametersOf(wanted);
  const { value: reach } = useAnswer(JSON.stringify([q, from, to]), (signal) =>
    getJson<ArchiveReach>('/api/v1/traces/archived', { q, from, to }, signal),
  );
  if (reach === null || reach.files === 0) return null;
  return (
    <>
      <button onClick={() => amend({ archive: 'true' })}>Search the archive</button> It reads at most{' '}
      {bytesText(reach.bytes)} in {counted(reach.files, 'file')}.
    </>
  );
}
