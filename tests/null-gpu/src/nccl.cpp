// NCCL, as far as the direct route needs it below PyTorch's process group. Two named pipes join each pair of ranks.
// As with NVIDIA's kernels, a rank doesn't notice that a peer has died: it waits until another thread aborts the group.
#include "nullgpu.h"

#include <cstring>
#include <fcntl.h>
#include <poll.h>
#include <sys/random.h>
#include <sys/stat.h>
#include <unistd.h>
#include <utility>

namespace nullgpu {

constexpr int NcclVersion = 22705;
constexpr int NcclUint8 = 1;
constexpr int NcclFloat32 = 7;
constexpr int AbortCheckMilliseconds = 20;

// The device memory of a group, which shows whether a program has left one behind.
constexpr size_t GroupBytes = 4096;

// The next three types mirror nccl.h, which only comes with the whole library.
enum class NcclResult { Success = 0, CudaError = 1, SystemError = 2, InternalError = 3, InProgress = 7 };

struct NcclId {
    uint64_t secret;
    char address[120];
};

struct NcclConfig {
    size_t size;
    unsigned magic;
    unsigned version;
    int blocking;
};

// The first message in each pipe.
struct Greeting {
    ino_t network;
    bool is_on_loopback;
};

struct Peer {
    int incoming;
    int outgoing;
    bool has_greeted;
};

// One rank's communicator. It's never deleted, because another thread may wait in it during an abort.
struct Group {
    uint64_t secret;
    int rank;
    Gpu *gpu;
    void *memory;
    std::vector<Peer> peers;
    NcclResult state;
};

// The bytes that a send or a receive has yet to move.
struct Transfer {
    const char *pointer;
    size_t bytes;
    int peer;
    bool is_receive;
};

// The calls between ncclGroupStart and ncclGroupEnd, which become one kernel.
struct Collective {
    int depth = 0;
    Group *group = nullptr;
    cudaStream_t stream = nullptr;
    std::vector<Transfer> transfers;
};

static thread_local Collective collective;

// Like NCCL, a process chooses its network interface only once.
static Greeting own_greeting() {
    static const bool is_on_loopback = [] {
        const char *name = getenv("NCCL_SOCKET_IFNAME");
        return name && strcmp(name, "=lo") == 0;
    }();
    struct stat network = {};
    stat("/proc/self/ns/net", &network);
    return {network.st_ino, is_on_loopback};
}

static std::string pipe_path(const Group &group, int from, int to) {
    return "/tmp/null-nccl-" + std::to_string(group.secret) + "-" + std::to_string(from) + "-" + std::to_string(to);
}

static int open_pipe(const std::string &path) {
    mkfifo(path.c_str(), 0600); // fails if the peer was first
    int pipe = open(path.c_str(), O_RDWR | O_NONBLOCK | O_CLOEXEC);
    if (pipe < 0) {
        refuse(cudaErrorOperatingSystem, "NCCL can't open " + path);
    }

    return pipe;
}

static void greet_peers(Group &group) {
    Greeting own = own_greeting();
    for (size_t rank = 0; rank < group.peers.size(); rank++) {
        Peer &peer = group.peers[rank];
        peer.incoming = open_pipe(pipe_path(group, rank, group.rank));
        peer.outgoing = open_pipe(pipe_path(group, group.rank, rank));
        if (!is_unreachable(*group.gpu) && write(peer.outgoing, &own, sizeof own) < 0) {
            group.state = NcclResult::SystemError;
        }
    }
}

static NcclResult read_greetings(Group &group) {
    Greeting own = own_greeting();
    for (size_t rank = 0; rank < group.peers.size(); rank++) {
        Peer &peer = group.peers[rank];
        if (peer.has_greeted) {
            continue;
        }

        // Without values, no bytes travel. So one process can count for a group of any size.
        Greeting other = own;
        if (settings().values != Values::None && read(peer.incoming, &other, sizeof other) < 0) {
            return NcclResult::InProgress;
        }

        peer.has_greeted = true;
        unlink(pipe_path(group, rank, group.rank).c_str());
        if (other.network != own.network && (own.is_on_loopback || other.is_on_loopback)) {
            return NcclResult::SystemError;
        }
    }

    return NcclResult::Success;
}

static void abort_group(Group &group) {
    group.state = NcclResult::InternalError;
    for (size_t rank = 0; rank < group.peers.size(); rank++) {
        close(group.peers[rank].incoming);
        close(group.peers[rank].outgoing);
        unlink(pipe_path(group, rank, group.rank).c_str());
        unlink(pipe_path(group, group.rank, rank).c_str());
    }

    release(group.memory);
    log("aborted", group.gpu, "");
}

static void launch_collective(const Collective &work) {
    Gpu &gpu = *work.group->gpu;
    Stream &stream = find_stream(work.stream);
    if (work.group->state == NcclResult::InProgress) {
        refuse(cudaErrorNotReady, "a collective uses a group that is still connecting");
    }

    launch(stream, Kernels, "a collective");
    gpu.counters[PeerCopies]++;
    for (const Transfer &transfer : work.transfers) {
        auto begin = reinterpret_cast<uintptr_t>(transfer.pointer);
        if (owner_of(transfer.pointer) != &gpu || !allocation_of(begin, begin + transfer.bytes)) {
            refuse(cudaErrorInvalidValue, "a collective uses memory that its GPU hasn't allocated");
        }

        check_access(stream.moment(), {begin, begin + transfer.bytes, transfer.is_receive}, "a collective");
        if (!transfer.is_receive && transfer.peer != work.group->rank) {
            gpu.counters[PeerBytes] += transfer.bytes;
        }
    }
}

// Moves as many bytes as the pipes allow, and returns the pipes of the unfinished transfers.
static std::vector<pollfd> advance(Collective &work) {
    std::vector<pollfd> unfinished;
    for (Transfer &transfer : work.transfers) {
        const Peer &peer = work.group->peers[transfer.peer];
        char *bytes = backing_of(transfer.pointer);
        ssize_t moved = transfer.is_receive ? read(peer.incoming, bytes, transfer.bytes)
                                            : write(peer.outgoing, bytes, transfer.bytes);
        if (moved > 0) {
            transfer.pointer += moved;
            transfer.bytes -= moved;
        }

        if (transfer.bytes > 0) {
            unfinished.push_back(transfer.is_receive ? pollfd{peer.incoming, POLLIN} : pollfd{peer.outgoing, POLLOUT});
        }
    }

    return unfinished;
}

// Later kernels compute at once. So the host waits here for the peers, where a real GPU would.
static NcclResult run_collective(Collective work) {
    launch_collective(work);
    while (work.group->state == NcclResult::Success && settings().values != Values::None) {
        std::vector<pollfd> unfinished = advance(work);
        if (unfinished.empty()) {
            break;
        }

        Unlocked unlocked;
        poll(unfinished.data(), unfinished.size(), AbortCheckMilliseconds);
    }

    return work.group->state;
}

static size_t size_of_nccl_type(int type) { return type == NcclFloat32 ? sizeof(float) : 1; }

static NcclResult add_transfer(const Transfer &transfer, int type, Group *group, cudaStream_t stream) {
    if ((type != NcclFloat32 && type != NcclUint8) || collective.depth == 0) {
        nullgpu_lacks("NCCL's transfers of other types than float32 and uint8, or without ncclGroupStart");
    }

    collective.group = group;
    collective.stream = stream;
    if (transfer.bytes > 0) {
        collective.transfers.push_back(transfer);
    }

    return NcclResult::Success;
}

// Runs a call of NCCL under the mutex.
template <typename Function>
NcclResult nccl(Function function) {
    NcclResult result = NcclResult::CudaError;
    guarded([&] { result = function(); });
    return result;
}

} // namespace nullgpu

extern "C" {

NcclResult ncclGetVersion(int *version) {
    *version = NcclVersion;
    return NcclResult::Success;
}

const char *ncclGetErrorString(NcclResult result) {
    return result == NcclResult::SystemError ? "a peer can't be reached" : "the group has failed";
}

const char *ncclGetLastError(Group *) { return ""; }

NcclResult ncclGetUniqueId(NcclId *id) {
    *id = {};
    return getrandom(&id->secret, sizeof id->secret, 0) < 0 ? NcclResult::SystemError : NcclResult::Success;
}

NcclResult ncclCommInitRankConfig(Group **created, int size, NcclId id, int rank, const NcclConfig *config) {
    if (config->blocking) {
        nullgpu_lacks("NCCL's blocking groups, which nobody can abort while they connect");
    }

    return nccl([&] {
        std::vector<Peer> peers(size, {-1, -1, false});
        auto group = new Group{id.secret, rank, &current_gpu(), allocate(GroupBytes), peers, NcclResult::InProgress};
        *created = group;
        log("group", group->gpu, "rank " + std::to_string(rank) + " of " + std::to_string(size));
        greet_peers(*group);
        return group->state;
    });
}

NcclResult ncclCommGetAsyncError(Group *group, NcclResult *state) {
    return nccl([&] {
        if (group && group->state == NcclResult::InProgress) {
            group->state = read_greetings(*group);
        }

        *state = group ? group->state : NcclResult::InternalError;
        return NcclResult::Success;
    });
}

NcclResult ncclCommAbort(Group *group) {
    return nccl([&] {
        if (group) {
            abort_group(*group);
        }

        return NcclResult::Success;
    });
}

NcclResult ncclCommCount(const Group *group, int *size) {
    *size = group->peers.size();
    return NcclResult::Success;
}

NcclResult ncclGroupStart() {
    collective.depth++;
    return NcclResult::Success;
}

NcclResult ncclGroupEnd() {
    if (--collective.depth > 0 || !collective.group) {
        return NcclResult::Success;
    }

    return nccl([] { return run_collective(std::exchange(collective, {})); });
}

NcclResult ncclSend(const char *from, size_t count, int type, int peer, Group *group, cudaStream_t stream) {
    return add_transfer({from, count * size_of_nccl_type(type), peer, false}, type, group, stream);
}

NcclResult ncclRecv(char *to, size_t count, int type, int peer, Group *group, cudaStream_t stream) {
    return add_transfer({to, count * size_of_nccl_type(type), peer, true}, type, group, stream);
}

NcclResult ncclAllGather(const char *own, char *all, size_t count, int type, Group *group, cudaStream_t stream) {
    ncclGroupStart();
    for (size_t peer = 0; peer < group->peers.size(); peer++) {
        ncclSend(own, count, type, peer, group, stream);
        ncclRecv(all + peer * count * size_of_nccl_type(type), count, type, peer, group, stream);
    }

    return ncclGroupEnd();
}
}
