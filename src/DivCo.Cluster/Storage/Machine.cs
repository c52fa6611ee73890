namespace DivCo.Cluster.Storage;

/// <summary>A machine's identity for one boot and one network namespace. Servers with the same identity reach each other through loopback.</summary>
/// <param name="Host">Host name, only used in messages, because two machines may have the same name.</param>
/// <param name="Boot">The kernel's boot id, which changes at each start.</param>
/// <param name="Network">The network namespace. Each container usually has its own loopback.</param>
internal sealed record Machine(string Host, string Boot, string Network)
{
    public static Machine Here { get; } =
        new(
            Environment.MachineName,
            File.ReadAllText("/proc/sys/kernel/random/boot_id").Trim(),
            new FileInfo("/proc/self/ns/net").LinkTarget ?? ""
        );

    /// <summary>Returns the identity of a server in a job. All nodes of a job count as one machine, because only its leader opens the records.</summary>
    public static Machine InJob(string job) => new(Environment.MachineName, job, "");
}
