// The bytes of NCCL's collectives. NVIDIA's library, which comes with PyTorch, does everything else: see
// nccl_runtime.cpp. Its kernels do nothing, so after each launch the bytes move through a named pipe for each pair of
// ranks. As with the kernels, a rank doesn't notice that a peer has died: it waits until another thread aborts the
// group.
#include "nullgpu.h"

#include <fcntl.h>
#include <netinet/in.h>
#include <poll.h>
#include <sys/stat.h>
#include <unistd.h>
#include <utility>

namespace nullgpu {

constexpr int NcclUint8 = 1;
constexpr int NcclFloat32 = 7;
constexpr int AbortCheckMilliseconds = 20;
constexpr int ProgressCheckMicroseconds = 500;

// The next four types mirror nccl.h, which only comes with the whole library.
enum class NcclResult { Success = 0, CudaError = 1, InternalError = 3, InProgress = 7 };

struct NcclComm;

struct NcclId {
    uint64_t secret;
    sockaddr_in root;
    char rest[104];
};

struct NcclConfig {
    size_t size;
    unsigned magic;
    unsigned version;
    int blocking;
};

struct Peer {
    int incoming;
    int outgoing;
};

// One rank's pipes. It's never deleted, because another thread may wait in it during an abort.
struct Group {
    uint64_t secret;
    int rank;
    Gpu *gpu;
    std::vector<Peer> peers;
    NcclComm *comm = nullptr;
    bool has_pipe_files = true;
    bool is_aborted = false;

    // Keeps an abort from freeing `comm` during a poll. Take it before the null GPU's mutex, which NCCL's threads need.
    std::mutex polling;
};

using Groups = std::map<NcclComm *, Group *>;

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

template <typename... Arguments>
static NcclResult call_nccl(const char *name, Arguments... arguments) {
    return reinterpret_cast<NcclResult (*)(Arguments...)>(find_in_nccl(name))(arguments...);
}

// Returns null after an abort.
static Group *find_group(NcclComm *comm) {
    std::lock_guard lock(mutex);
    auto found = global<Groups>().find(comm);
    return found == global<Groups>().end() ? nullptr : found->second;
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

static Group *open_group(uint64_t secret, int rank, int size) {
    auto group = new Group{secret, rank, &current_gpu()};
    for (int peer = 0; peer < size; peer++) {
        group->peers.push_back({open_pipe(pipe_path(*group, peer, rank)), open_pipe(pipe_path(*group, rank, peer))});
    }

    log("group", group->gpu, "rank " + std::to_string(rank) + " of " + std::to_string(size));
    return group;
}

static void delete_pipe_files(Group &group) {
    if (!std::exchange(group.has_pipe_files, false)) {
        return;
    }

    for (size_t peer = 0; peer < group.peers.size(); peer++) {
        unlink(pipe_path(group, peer, group.rank).c_str());
        unlink(pipe_path(group, group.rank, peer).c_str());
    }
}

static void abort_group(Group &group) {
    std::lock_guard polling(group.polling);
    std::lock_guard lock(mutex);
    global<Groups>().erase(group.comm);
    group.is_aborted = true;
    delete_pipe_files(group);
    for (const Peer &peer : group.peers) {
        close(peer.incoming);
        close(peer.outgoing);
    }

    log("aborted", group.gpu, "");
}

// Gives an id the port of a new socket that never answers, like a firewall that drops packets.
static void lead_astray(NcclId &id) {
    auto address = reinterpret_cast<sockaddr *>(&id.root);
    socklen_t length = sizeof(sockaddr_in6);
    int silent = socket(address->sa_family, SOCK_STREAM | SOCK_CLOEXEC, 0);
    id.root.sin_port = 0;
    if (bind(silent, address, length) != 0 || listen(silent, 1) != 0 || getsockname(silent, address, &length) != 0) {
        refuse(cudaErrorOperatingSystem, "an unreachable GPU must be on the machine of rank 0");
    }
}

// Waits until NCCL has made the connections that a collective needs, and has launched its kernel.
static NcclResult wait_for_launch(Group &group, NcclResult state) {
    while (state == NcclResult::InProgress) {
        usleep(ProgressCheckMicroseconds);
        std::lock_guard polling(group.polling);
        if (group.is_aborted || call_nccl("ncclCommGetAsyncError", group.comm, &state) != NcclResult::Success) {
            return NcclResult::InternalError;
        }
    }

    return state;
}

static void launch_collective(const Collective &work) {
    Gpu &gpu = *work.group->gpu;
    Stream &stream = find_stream(work.stream);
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
static NcclResult run_collective(Collective &work) {
    delete_pipe_files(*work.group); // NCCL has connected, so all ranks have opened them
    launch_collective(work);
    while (!work.group->is_aborted && settings().values != Values::None) {
        std::vector<pollfd> unfinished = advance(work);
        if (unfinished.empty()) {
            break;
        }

        Unlocked unlocked;
        poll(unfinished.data(), unfinished.size(), AbortCheckMilliseconds);
    }

    return work.group->is_aborted ? NcclResult::InternalError : NcclResult::Success;
}

static size_t count_bytes(size_t elements, int type) {
    if (type != NcclFloat32 && type != NcclUint8) {
        nullgpu_lacks("NCCL's transfers of other types than float32 and uint8");
    }

    return elements * (type == NcclFloat32 ? sizeof(float) : 1);
}

// Returns false if the group has been aborted.
static bool add_transfer(const Transfer &transfer, NcclComm *comm, cudaStream_t stream) {
    if (collective.depth == 0) {
        nullgpu_lacks("NCCL's transfers without ncclGroupStart");
    }

    collective.group = find_group(comm);
    collective.stream = stream;
    if (transfer.bytes > 0) {
        collective.transfers.push_back(transfer);
    }

    return collective.group;
}

} // namespace nullgpu

extern "C" {

NcclResult ncclCommInitRankConfig(NcclComm **created, int size, NcclId id, int rank, const NcclConfig *config) {
    if (config->blocking) {
        nullgpu_lacks("NCCL's blocking groups, which nobody can abort while they connect");
    }

    Group *group = nullptr;
    cudaError_t error = guarded([&] {
        group = open_group(id.secret, rank, size);
        if (is_unreachable(*group->gpu)) {
            lead_astray(id);
        }
    });
    if (error != cudaSuccess) {
        return NcclResult::CudaError;
    }

    NcclResult result = call_nccl("ncclCommInitRankConfig", created, size, id, rank, config);
    group->comm = *created;
    if (group->comm) {
        guarded([&] { global<Groups>()[group->comm] = group; });
    } else {
        abort_group(*group);
    }

    return result;
}

// PyTorch spins on this call, which would starve the other ranks on a small machine.
NcclResult ncclCommGetAsyncError(NcclComm *comm, NcclResult *state) {
    NcclResult result = call_nccl("ncclCommGetAsyncError", comm, state);
    if (result == NcclResult::Success && *state == NcclResult::InProgress) {
        usleep(ProgressCheckMicroseconds);
    }

    return result;
}

NcclResult ncclCommAbort(NcclComm *comm) {
    if (Group *group = find_group(comm)) {
        abort_group(*group);
    }

    return call_nccl("ncclCommAbort", comm);
}

NcclResult ncclGroupStart() {
    collective.depth++;
    return call_nccl("ncclGroupStart");
}

NcclResult ncclGroupEnd() {
    NcclResult result = call_nccl("ncclGroupEnd");
    if (--collective.depth > 0) {
        return result;
    }

    Collective work = std::exchange(collective, {});
    if (!work.group) {
        return result;
    }

    result = wait_for_launch(*work.group, result);
    if (result != NcclResult::Success) {
        return result;
    }

    return guarded([&] { result = run_collective(work); }) == cudaSuccess ? result : NcclResult::CudaError;
}

NcclResult ncclSend(const char *from, size_t count, int type, int peer, NcclComm *comm, cudaStream_t stream) {
    if (!add_transfer({from, count_bytes(count, type), peer, false}, comm, stream)) {
        return NcclResult::InternalError;
    }

    return call_nccl("ncclSend", from, count, type, peer, comm, stream);
}

NcclResult ncclRecv(char *to, size_t count, int type, int peer, NcclComm *comm, cudaStream_t stream) {
    if (!add_transfer({to, count_bytes(count, type), peer, true}, comm, stream)) {
        return NcclResult::InternalError;
    }

    return call_nccl("ncclRecv", to, count, type, peer, comm, stream);
}

NcclResult ncclAllGather(const char *own, char *all, size_t count, int type, NcclComm *comm, cudaStream_t stream) {
    Group *group = find_group(comm);
    if (!group) {
        return NcclResult::InternalError;
    }

    size_t bytes = count_bytes(count, type);
    ncclGroupStart();
    for (int peer = 0; peer < static_cast<int>(group->peers.size()); peer++) {
        add_transfer({own, bytes, peer, false}, comm, stream);
        add_transfer({all + peer * bytes, bytes, peer, true}, comm, stream);
    }

    call_nccl("ncclAllGather", own, all, count, type, comm, stream); // ncclGroupEnd returns its error too
    return ncclGroupEnd();
}
}
