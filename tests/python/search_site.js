// Searches the documentation site in Chromium, for test_site.py. Arguments: Playwright's package, the site's address, and the terms.
// Prints the pages that each term finds, best first, and all addresses that the browser has requested.
const [playwright, site, ...terms] = process.argv.slice(2);

async function main() {
  const browser = await require(playwright).chromium.launch({ executablePath: '/usr/bin/chromium' });
  const page = await browser.newPage();
  page.setDefaultTimeout(120_000);
  const requests = [];
  page.on('request', request => requests.push(request.url()));
  await page.goto(site);

  const input = page.getByRole('textbox', { name: 'Search' });
  const status = page.locator('.md-search-result__meta');
  const links = page.locator('.md-search-result__item > a:first-child');
  const pages = {};
  for (const term of terms) {
    await enter('');
    await status.getByText('Type to start searching').waitFor();
    await enter(term);
    await status.getByText('matching document').waitFor();
    pages[term] = await links.evaluateAll(all => all.map(link => link.pathname));
  }

  console.log(JSON.stringify({ pages, requests }));
  await browser.close();

  async function enter(text) {
    await input.fill(text);
    await input.press('End'); // the search starts when a key is released
  }
}

main();
