using DivCo.Protocol;
using DivCo.Training.Data.Folders;

namespace DivCo.Cluster.Options;

/// <summary>
/// The proofs that a client has sent a bundle to the servers of a folder of records. Clients only send code that their user trusts, but a
/// copied folder can have a stranger's running sweeps.
/// </summary>
/// <remarks>A permit is an empty file, and a second one that is named after its <see cref="FileVersion"/>. That survives a move of the folder, but no copy.</remarks>
internal sealed class CodePermits(string records)
{
    private string Folder => Path.Combine(records, "permits");

    /// <exception cref="IOException">The file system reported an error.</exception>
    public void Grant(string sha256)
    {
        if (!Has(sha256))
        {
            Directory.CreateDirectory(Folder);
            AtomicFile.Write(GetAnchor(sha256), "");
            AtomicFile.Write(GetProof(sha256), "");
        }
    }

    public bool Has(string sha256) =>
        !FolderBounds.IsLink(GetAnchor(sha256)) && File.Exists(GetAnchor(sha256)) && File.Exists(GetProof(sha256));

    private string GetAnchor(string sha256) => Path.Combine(Folder, sha256);

    private string GetProof(string sha256) => $"{GetAnchor(sha256)} {FileVersion.Of(GetAnchor(sha256))}";
}
