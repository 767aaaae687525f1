"""A 404 counts against a site only for a page that it has served."""

from holdfast.control.features.gateway.traffic.finished import finished_requests
from holdfast.gateway.metrics import pages
from tests.gateway.request_lines import line, parts


def test_a_lost_page_differs_from_one_that_never_existed():
    subject, _ = parts()
    subject.add([line("web/a1", 200, path=b"/a"), line("web/a1", 302, path=b"/b")], 1)
    subject.take_report([], {})
    asked = [line("web/b1", 404, path=path) for path in (b"/a", b"/b - curl", b"/.env")]
    subject.add([*asked, line("web/b1", 401, path=b"/a"), line("other/b1", 404, path=b"/a")], 2)
    reports = finished_requests(subject.take_report([], {}), 3)
    assert [(each.rejected, each.missing) for each in reports] == [(4, 2), (1, 0)]


def test_the_pages_that_were_served_longest_ago_are_forgotten():
    served = pages.ServedPages()
    for name in (b"a", b"b"):
        paths = (b"/%s%d" % (name, number) for number in range(pages.PAGES_MAX // 2))
        served.count_missing("web", (line(path=path) for path in paths))
    missing = [served.count_missing("web", [line(status=404, path=p)]) for p in (b"/a0", b"/b0")]
    assert missing == [0, 1]
