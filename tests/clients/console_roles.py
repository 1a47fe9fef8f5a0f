"""The console shows a role only what is its own. console_embedded.py runs these."""

from console import log_in, look, start
from console_dashboard import follow
from playwright.sync_api import expect


def become(page, role):
    page.get_by_role("button", name="Log out").click()
    log_in(page, role)


def the_cluster_tab_lists_the_tables_of_the_role(page, server):
    server.run("CREATE ROLE guest LOGIN", "CREATE ROLE watcher LOGIN IN ROLE pg_monitor")
    for table in ["salaries", "weather"]:
        server.run(
            f"CREATE TABLE {table} (time timestamptz NOT NULL)",
            f"SELECT create_hypertable('{table}', 'time'), add_retention_policy('{table}', interval '1 year')",
            f"INSERT INTO {table} VALUES (now())",
        )
    server.run("GRANT SELECT ON weather TO guest")
    page.get_by_role("link", name="Cluster").click()
    for role, tables in [("watcher", ["salaries", "weather"]), ("guest", ["weather"])]:
        become(page, role)
        expect(page.locator("#mapped option")).to_have_text([f"public.{table}" for table in tables])
        expect(page.locator("#jobs td:nth-child(2)")).to_have_text(tables)
        expect(page.locator("#tables")).to_contain_text(f"public.{tables[0]}")
    expect(page.locator("[data-view=cluster]")).not_to_contain_text("salaries")
    # The problems and `seriatim status` speak of "member 1".
    expect(page.locator("#servers th").first).to_have_text("Member")
    look(page, "guest")


def the_next_role_finds_nothing_of_the_former(page, server):
    server.run("CREATE ROLE successor LOGIN")
    for secret in ["first secret", "second secret"]:
        follow(page, "sql", text=f"SELECT '{secret}'")
        expect(page.locator("#result td")).to_have_text([secret])
    become(page, "successor")
    for step in [lambda: None, page.go_back]:
        step()
        expect(page).to_have_url(f"{server.url}#sql")
        expect(page.locator("#editor .cm-content")).to_contain_text("AS wave")
        expect(page.locator("main")).not_to_contain_text("secret")


def only_granted_columns_are_offered(page, server):
    server.run(
        "CREATE ROLE clerk LOGIN",
        "CREATE TABLE staff (name text, pay int, remark text)",
        "INSERT INTO staff VALUES ('Ann', 1, '')",
        "GRANT SELECT (name), UPDATE (remark) ON staff TO clerk",
    )
    become(page, "clerk")
    page.get_by_label("Filter tables").fill("staff")
    page.locator("#schema summary").click()
    expect(page.locator("#schema details > div")).to_have_text(["nametext", "remarktext, write only"])
    page.get_by_role("button", name="Show rows").click()
    expect(page.locator("#result td")).to_have_text(["Ann"])
    look(page, "column-grants")
    start(page, "SELECT pay FROM staff")
    expect(page.get_by_role("alert")).to_contain_text("permission denied")


TESTS = [
    the_cluster_tab_lists_the_tables_of_the_role,
    the_next_role_finds_nothing_of_the_former,
    only_granted_columns_are_offered,
]
