/** The node of this page is gone: the same page, from another node. */
import { currentLocation } from '../../router.ts';
import type { Cluster } from '../../cluster-status.ts';
import { useShortcuts } from '../../shortcuts.ts';
import { getPeerLinks, PeerLinks } from '../../shared/peer-links.tsx';

export function Elsewhere({ now }: { readonly now: Cluster }) {
  const pages = getPeerLinks(now, currentLocation.value);
  const [first] = pages;
  useShortcuts(first === undefined ? {} : { open: () => location.assign(first.url) });
  return (
    <p class="warn" role="alert">
      {now.id} is gone, and this page shows what it said last.{' '}
      {first === undefined ? (
        'It knew of no other node: start it again.'
      ) : (
        <>
          Go on through <PeerLinks links={pages} /> <kbd>Enter</kbd>
        </>
      )}
    </p>
  );
}
