/** Where a page starts. It is empty for the first page of a list, so that it can be spread into a query. */
export interface PageStart {
  readonly cursor?: string;
}

/**
 * Yields the pages of a list, including empty ones, until a page has no cursor. A page is read only when the caller asks
 * for it, so leaving the loop sends no further request.
 */
export async function* eachPage<Page extends { readonly cursor: string | null }>(
  read: (start: PageStart) => Promise<Page>,
  firstCursor?: string,
): AsyncGenerator<Page, void, undefined> {
  let cursor: string | null | undefined = firstCursor;
  while (cursor !== null) {
    const page: Page = await read(cursor === undefined ? {} : { cursor });
    yield page;
    cursor = page.cursor;
  }
}
