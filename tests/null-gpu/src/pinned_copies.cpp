// Copies from and to pinned memory. A real GPU may make such a copy at any time until the host has seen it finish. So
// until then, the target of a download holds only NaN, and the source of an upload must not change.
#include "nullgpu.h"

#include <algorithm>
#include <cstring>
#include <utility>

namespace nullgpu {

struct PinnedCopy {
    Moment moment;
    char *host;
    size_t bytes;
    bool is_download;

    // The bytes that the copy moves.
    std::vector<char> content;

    bool is_finished() const { return has_finished(moment.stream, moment.position.launches_of(moment.stream)); }
};

struct UnfinishedCopies : std::vector<PinnedCopy> {};

// The copies of the thread's current operator. Their content is known only after the CPU has computed the operator.
static thread_local std::vector<PinnedCopy> started_copies;

void start_pinned_copy(const Stream &stream, char *host, size_t bytes, bool is_download) {
    started_copies.push_back({stream.moment(), host, bytes, is_download, {}});
    if (!is_in_operator()) {
        hold_started_copies();
    }
}

void hold_started_copies() {
    for (PinnedCopy &copy : std::exchange(started_copies, {})) {
        if (copy.is_finished()) {
            continue;
        }

        copy.content.assign(copy.host, copy.host + copy.bytes);
        if (copy.is_download) {
            memset(copy.host, 0xff, copy.bytes);
        }

        global<UnfinishedCopies>().push_back(std::move(copy));
    }
}

void forget_started_copies() { started_copies.clear(); }

static void finish(const PinnedCopy &copy) {
    if (copy.is_download) {
        memcpy(copy.host, copy.content.data(), copy.bytes);
    } else if (memcmp(copy.host, copy.content.data(), copy.bytes) != 0) {
        log_problem("race", nullptr, "the host has changed pinned memory before its upload had finished");
    }
}

static void finish_where(const std::function<bool(const PinnedCopy &)> &is_due) {
    auto &copies = global<UnfinishedCopies>();
    auto due = std::stable_partition(copies.begin(), copies.end(), std::not_fn(is_due));
    std::for_each(due, copies.end(), finish);
    copies.erase(due, copies.end());
}

void finish_observed_copies() { finish_where(&PinnedCopy::is_finished); }

void finish_uploads_before(const Stream &stream, const char *host, size_t bytes) {
    finish_where([&](const PinnedCopy &copy) {
        bool overlaps = copy.host < host + bytes && host < copy.host + copy.bytes;
        return !copy.is_download && overlaps && copy.moment.stream == stream.index;
    });
}

void finish_copies_in(const void *pinned, size_t bytes) {
    auto begin = static_cast<const char *>(pinned);
    finish_where([=](const PinnedCopy &copy) { return copy.host >= begin && copy.host < begin + bytes; });
}

} // namespace nullgpu
