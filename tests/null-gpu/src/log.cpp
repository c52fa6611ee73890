// The log: one file of JSON lines for each process. NullGpuLog.cs reads it.
#include "nullgpu.h"

#include <cstdio>
#include <fcntl.h>
#include <unistd.h>

namespace nullgpu {

static int log_file = -1;

static std::string quote(const std::string &text) {
    std::string quoted = "\"";
    for (unsigned char letter : text) {
        if (letter == '"' || letter == '\\') {
            quoted += '\\';
        }

        quoted += letter < ' ' || letter > '~' ? ' ' : letter;
    }

    return quoted + '"';
}

void log(const char *kind, const Gpu *gpu, const std::string &text, const char *counters) {
    if (settings().log_folder.empty()) {
        return;
    }

    std::string process = std::to_string(getpid());
    if (log_file < 0) {
        std::string path = settings().log_folder + "/" + process + ".jsonl";
        log_file = open(path.c_str(), O_WRONLY | O_CREAT | O_APPEND | O_CLOEXEC, 0644);
    }

    std::string line = "{\"process\":" + process + ",\"kind\":" + quote(kind);
    line += ",\"gpu\":" + std::to_string(gpu ? gpu->number : -1) + ",\"text\":" + quote(text);
    if (counters) {
        line += std::string(",\"counters\":") + counters;
    }

    line += "}\n";
    if (write(log_file, line.data(), line.size()) < 0) {
        fprintf(stderr, "null GPU: can't write to the folder NULLGPU_LOG=%s\n", settings().log_folder.c_str());
        abort();
    }
}

void log_problem(const char *kind, const Gpu *gpu, const std::string &text) {
    if (settings().log_folder.empty()) {
        fprintf(stderr, "null GPU: %s: %s\n", kind, text.c_str());
    }

    log(kind, gpu, text);
}

void close_log() {
    if (log_file >= 0) {
        close(log_file);
        log_file = -1;
    }
}

} // namespace nullgpu
