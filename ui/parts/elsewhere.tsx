/** Other nodes, for when the node of this page is gone: each link leads to the same page there. */
import { type UiLocation, formatUrl } from '../router.ts';
import type { Cluster } from '../cluster-status.ts';

export interface PageElsewhere {
  readonly node: string;
  readonly url: string;
}

/** Of the nodes that were there when this one answered last. */
export const pagesElsewhere = (
  { id: own, members }: Pick<Cluster, 'id' | 'members'>,
  at: UiLocation,
): PageElsewhere[] =>
  members.flatMap(({ id, http, connected }) =>
    id === own || http === null || !connected ? [] : [{ node: id, url: http + formatUrl(at) }],
  );

/** `n2 or n3` */
export const PagesElsewhere = ({ pages }: { readonly pages: readonly PageElsewhere[] }) => (
  <>
    {pages.map(({ node, url }, index) => (
      <span key={node}>
        {index === 0 ? '' : ' or '}
        <a href={url}>{node}</a>
      </span>
    ))}
  </>
);
