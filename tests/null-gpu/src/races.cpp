// Finds races between streams with vector clocks. README.md says which races it can't find.
#include "nullgpu.h"

#include <algorithm>

namespace nullgpu {

// An access that a real GPU might not have finished yet.
struct PastAccess {
    Access access;
    int stream;
    uint32_t launch;
    const char *name;
};

// The unfinished accesses of each device allocation.
struct PastAccesses : std::map<uintptr_t, std::vector<PastAccess>> {};

static std::string describe_access(const Access &access, const char *name, int stream) {
    return std::string(name) + (access.is_write ? " writes " : " reads ") + std::to_string(access.end - access.begin) +
           " bytes in stream " + std::to_string(stream);
}

void check_access(const Moment &moment, const Access &access, const char *name) {
    uintptr_t allocation = allocation_of(access.begin, access.end);
    if (!allocation) {
        return;
    }

    auto is_ordered = [&](const PastAccess &past) {
        return past.stream == moment.stream || past.launch <= moment.position.launches_of(past.stream);
    };
    auto conflicts = [&](const PastAccess &past) {
        bool overlaps = past.access.begin < access.end && access.begin < past.access.end;
        return overlaps && (past.access.is_write || access.is_write) && !is_ordered(past);
    };

    // Whatever would race with a replaced access also races with the new one.
    auto is_obsolete = [&](const PastAccess &past) {
        bool is_covered = access.begin <= past.access.begin && past.access.end <= access.end;
        bool is_replaced = is_covered && (access.is_write || (!past.access.is_write && is_ordered(past)));
        return is_replaced || has_finished(past.stream, past.launch);
    };

    auto &accesses = global<PastAccesses>()[allocation];
    auto other = std::find_if(accesses.begin(), accesses.end(), conflicts);
    if (other != accesses.end()) {
        log_problem("race", owner_of(reinterpret_cast<void *>(allocation)),
                    describe_access(access, name, moment.stream) + ", but doesn't wait until " +
                        describe_access(other->access, other->name, other->stream));
    }

    accesses.erase(std::remove_if(accesses.begin(), accesses.end(), is_obsolete), accesses.end());
    accesses.push_back({access, moment.stream, moment.position.launches_of(moment.stream), name});
}

void forget_accesses(uintptr_t allocation) { global<PastAccesses>().erase(allocation); }

} // namespace nullgpu
