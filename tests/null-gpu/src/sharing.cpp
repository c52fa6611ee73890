// The memory of other processes on the same GPU. Each GPU has a file in the folder NULLGPU_SHARED, in which a process
// locks as many bytes as it has allocated. So the kernel frees them when the process ends.
#include "nullgpu.h"

#include <fcntl.h>
#include <unistd.h>

namespace nullgpu {

constexpr off_t BytesPerProcess = off_t{1} << 40;
constexpr off_t MaxProcesses = 1 << 22;

struct SharedFiles {
    std::map<int, int> by_gpu;
};

static struct flock control_lock(const Gpu &gpu, int command, short type, off_t begin, off_t end) {
    std::string path = settings().shared_folder + "/" + std::to_string(gpu.number) + ".memory";
    auto &files = global<SharedFiles>().by_gpu;
    if (!files.count(gpu.number)) {
        files[gpu.number] = open(path.c_str(), O_RDWR | O_CREAT | O_CLOEXEC, 0644);
    }

    struct flock lock = {type, SEEK_SET, begin, end - begin};
    if (fcntl(files[gpu.number], command, &lock) != 0) {
        refuse(cudaErrorUnknown, "can't lock " + path + "; NULLGPU_SHARED must name an existing folder");
    }

    return lock;
}

static size_t count_locked(const Gpu &gpu, off_t begin, off_t end) {
    if (begin >= end) {
        return 0;
    }

    struct flock any = control_lock(gpu, F_GETLK, F_WRLCK, begin, end);
    if (any.l_type == F_UNLCK) {
        return 0;
    }

    return count_locked(gpu, begin, any.l_start) + any.l_len + count_locked(gpu, any.l_start + BytesPerProcess, end);
}

size_t bytes_of_other_processes(const Gpu &gpu) {
    return settings().shared_folder.empty() ? 0 : count_locked(gpu, 0, MaxProcesses * BytesPerProcess);
}

void publish_used_bytes(const Gpu &gpu) {
    if (settings().shared_folder.empty()) {
        return;
    }

    off_t begin = getpid() * BytesPerProcess;
    control_lock(gpu, F_SETLK, F_UNLCK, begin + gpu.used_bytes, begin + BytesPerProcess);
    if (gpu.used_bytes > 0) {
        control_lock(gpu, F_SETLK, F_WRLCK, begin, begin + gpu.used_bytes);
    }
}

} // namespace nullgpu
