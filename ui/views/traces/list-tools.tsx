/** Choices about the list of traces: its columns, its searches, and the list as a file. */
import { useState } from 'preact/hooks';
import { replaceParameters, navigate, formatUrl } from '../../router.ts';
import { getJson } from '../../api.ts';
import { removeSearch, nameSearch, savedSearches } from '../../search-box/saved-searches.ts';
import { formatCount } from '../../format.ts';
import { closeMenu, Menu } from '../../shared/menu.tsx';
import { useRequest } from '../../shared/use-request.ts';
import { updateSettings } from '../../settings.ts';
import { showToast } from '../../shell/clipboard.ts';
import { rowsMax, saveList } from './list-file.ts';
import { columnsIn, type Wanted } from './search.ts';

/** What a list can show besides attributes. */
const fields = ['version', 'to'];
const columnsMax = 8;

export function ListTools({ wanted }: { readonly wanted: Wanted }) {
  return (
    <>
      <Columns columns={columnsIn(wanted)} />
      <Searches q={wanted.q} />
      {wanted.q === '' ? null : (
        <button
          title="All of these traces on one page, the oldest first: a conversation, or what happened to an order"
          onClick={() => navigate(storyLink(wanted))}
        >
          as a story
        </button>
      )}
      <Menu label="download">
        {(['csv', 'json'] as const).map((kind) => (
          <button
            key={kind}
            onClick={({ currentTarget }) => {
              closeMenu(currentTarget);
              saveList(wanted, kind).catch((error: unknown) => showToast(String(error)));
            }}
          >
            as {kind.toUpperCase()}
          </button>
        ))}
        <span class="quiet">
          Up to {formatCount(rowsMax)} {wanted.isSpans === true ? 'spans' : 'traces'}.
        </span>
      </Menu>
    </>
  );
}

/** null: the story chooses its time. */
export const storyLink = ({ q, from, to }: Pick<Wanted, 'q' | 'from' | 'to'>): string =>
  formatUrl({
    path: '/ui/story',
    parameters: { q, ...(from === null ? {} : { from }), ...(to === null ? {} : { to }) },
  });

/** The text of the only field of a form, which is then empty. */
function textIn(event: Event): string {
  event.preventDefault();
  const form = event.currentTarget as HTMLFormElement;
  const text = form.querySelector('input')?.value.trim() ?? '';
  form.reset();
  return text;
}

function Columns({ columns }: { readonly columns: readonly string[] }) {
  const [isChoosing, setIsChoosing] = useState(false);
  const { value } = useRequest(String(isChoosing), async (stop) =>
    isChoosing ? getJson<{ attributes: readonly { name: string }[] }>('/api/v1/attributes', {}, stop) : null,
  );
  const show = (names: readonly string[]): void => {
    updateSettings({ columns: [...new Set(names)].slice(-columnsMax).join(',') });
    // Those of a link are here only until the reader chooses.
    replaceParameters({ columns: null });
  };
  return (
    <Menu label="columns">
      <form onSubmit={(event) => show([...columns, ...textIn(event).split(/[\s,]+/)].filter((name) => name !== ''))}>
        <label>
          attribute{' '}
          <input
            type="text"
            required
            list="column-names"
            spellcheck={false}
            autocomplete="off"
            onFocus={() => setIsChoosing(true)}
          />
        </label>
        <datalist id="column-names">
          {[...fields, ...(value?.attributes.map(({ name }) => name) ?? [])].map((name) => (
            <option key={name}>{name}</option>
          ))}
        </datalist>
        <button>show it in each row</button>
      </form>
      {columns.map((name) => (
        <button key={name} onClick={() => show(columns.filter((one) => one !== name))}>
          hide <bdi>{name}</bdi>
        </button>
      ))}
    </Menu>
  );
}

function Searches({ q }: { readonly q: string }) {
  return (
    <Menu label="searches">
      {q === '' ? (
        <span class="quiet">Search for something, and give it a name here.</span>
      ) : (
        <form onSubmit={(event) => nameSearch(q, textIn(event))}>
          <label>
            name <input type="text" required maxLength={60} autocomplete="off" />
          </label>
          <button>keep this search</button>
        </form>
      )}
      {savedSearches.value.map((one) => (
        <div key={one.q} class="kept">
          <button
            class="bare"
            title={one.q}
            onClick={({ currentTarget }) => {
              closeMenu(currentTarget);
              navigate(formatUrl({ path: '/ui/', parameters: { q: one.q } }));
            }}
          >
            {one.name ?? <code>{one.q}</code>}
          </button>
          <button aria-label={`Forget ${one.name ?? one.q}`} onClick={() => removeSearch(one.q)}>
            ✕
          </button>
        </div>
      ))}
    </Menu>
  );
}
