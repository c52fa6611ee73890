namespace DivCo.Formats;

/// <summary>
/// The right to write into a sweep's folder. A sweep's record and its folder share a random identity, and the right lasts while the folder has it.
/// A user may remove, rename or replace the folder at any time, so writers use <see cref="ClaimedWrites"/>.
/// </summary>
/// <param name="Identity">The identity in the writer's record.</param>
public sealed record SweepClaim(SweepFolder Folder, string Identity)
{
    /// <summary>Reads the folder, and returns whose it is now. Never throws.</summary>
    public Ownership Check() => Folder.Inspect().Judge(Identity);

    /// <exception cref="IOException">The folder isn't the writer's now. It may come back, so it's safe to retry.</exception>
    public void Require()
    {
        if (Check() is { IsOwn: false } lost)
        {
            throw new IOException(lost.Reason);
        }
    }
}
