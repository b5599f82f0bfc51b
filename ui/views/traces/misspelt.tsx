/** Nothing was found, perhaps because no service or attribute has the name that the query wants, or because a field needs a colon. */
import { replaceParameters } from '../../router.ts';
import { getJson } from '../../api.ts';
import { formatQueryValue } from '../../search-box/query-syntax.ts';
import { useRequest } from '../../shared/use-request.ts';
import { fieldMeant, keyMeant, keysIn } from './key-meant.ts';
import { nearestName } from '../../../src/common/nearest-name.ts';

const named = /(^|[\s({-])service([:=])(?:"([^"\\]+)"|([^\s"(){}*/]+))(?=$|[\s)}])/;

export function Misspelt({ query }: { readonly query: string }) {
  const [, before = '', sign = '', quoted, bare = ''] = named.exec(query) ?? [];
  const name = quoted ?? bare;
  const { value: services } = useRequest(name, async (stop) =>
    name === ''
      ? []
      : (await getJson<{ series: readonly { name: string }[] }>('/api/v1/services', {}, stop)).series.map(
          (one) => one.name,
        ),
  );
  const keys = keysIn(query);
  const { value: stored } = useRequest(keys.join(' '), async (stop) =>
    keys.length === 0
      ? []
      : (await getJson<{ attributes: readonly { name: string }[] }>('/api/v1/attributes', {}, stop)).attributes.map(
          (one) => one.name,
        ),
  );
  const meant = fieldMeant(query);
  if (meant !== null)
    return (
      <>
        With <code>=</code>, this is about an attribute.{' '}
        <button onClick={() => replaceParameters({ q: meant })}>
          search for <code>{meant}</code>
        </button>
      </>
    );
  const other = keyMeant(query, stored ?? []);
  if (other !== null)
    return (
      <>
        Spans of the last hour have <code>{other.meant}</code>, and not <code>{other.key}</code>.{' '}
        <button onClick={() => replaceParameters({ q: other.query })}>
          search for <code>{other.query}</code>
        </button>
      </>
    );
  if (services === null || name === '' || services.includes(name)) return null;
  const near = services.find((one) => one.toLowerCase() === name.toLowerCase()) ?? nearestName(name, services);
  return (
    <>
      In the last hour, no service was called <bdi>{name}</bdi>.{' '}
      {near === undefined ? null : (
        <button
          onClick={() =>
            replaceParameters({ q: query.replace(named, () => `${before}service${sign}${formatQueryValue(near)}`) })
          }
        >
          search for <code>service:{formatQueryValue(near)}</code>
        </button>
      )}
    </>
  );
}
