using System.Diagnostics;
using DivCo.Formats;

namespace DivCo.Images.Packs;

/// <summary>Images that are prepared once, into a pack in the cache. Later commands and processes map that pack.</summary>
internal abstract class CachedSource(DatasetRequest request) : IImageSource
{
    /// <summary>Raise this if the same files give other pixels, or if the entry or the journal changes its layout.</summary>
    private const int Version = 4;

    private static readonly TimeSpan _patience = TimeSpan.FromMinutes(10);

    public DatasetRequest Request => request;

    public abstract PackDescription Description { get; }

    public abstract string ReadFingerprint();

    /// <summary>The place of the files and how they are prepared, for people. Sources with the same title share their files in the cache.</summary>
    public abstract string Title { get; }

    /// <summary>Size of the pack's pixels, if all files can be used.</summary>
    public abstract long Bytes { get; }

    /// <summary>Maps the pack. First writes it if it's missing, outdated or damaged, or waits for another process that does.</summary>
    /// <inheritdoc/>
    public PackedImages Open()
    {
        var decoder = typeof(SkiaSharp.SKCodec).Assembly.GetName().Version;
        var key = Digest.Of($"{Version} {request.Reader.Version} {decoder} {Title}").ToString()[..CacheFiles.KeyLength];
        var files = new CacheFiles(request.Cache ?? CacheFolder.Root, key);
        if (FindPack(files) is { } images)
        {
            return images;
        }

        FileStream? locked = null;
        var fault = CacheFolder.Try(() => locked = WaitForLock(files));
        using (locked)
        {
            ReadingScope.Report("");
            return FindPack(files) ?? WritePack(files, fault);
        }
    }

    /// <summary>Returns a thread-safe function that prepares a sample from the files again, given its number in the pack.</summary>
    /// <exception cref="DatasetException">A file is gone or has changed. The function can throw this too.</exception>
    public abstract Func<int, byte[]> Reopen(SourceFacts facts, PackIndex index);

    /// <summary>Returns the name of a sample's file, given its number in the pack. Null if samples have no files of their own.</summary>
    public virtual string? FindFile(SourceFacts facts, int number) => null;

    /// <summary>Reads all files, and appends their samples.</summary>
    protected abstract SourceFacts WriteTo(PackWriter writer);

    /// <summary>Returns true if reading the files now would give the same pack as then.</summary>
    protected virtual bool IsCurrent(CacheEntry entry) => entry.Fingerprint == ReadFingerprint();

    /// <exception cref="IOException">The cache can't be written, or the process that has the lock makes no progress.</exception>
    private static FileStream WaitForLock(CacheFiles files)
    {
        Directory.CreateDirectory(
            files.Folder,
            UnixFileMode.UserRead | UnixFileMode.UserWrite | UnixFileMode.UserExecute
        );
        var progress = "";
        var unchanged = Stopwatch.StartNew();
        while (true)
        {
            try
            {
                return files.TakeLock();
            }
            catch (IOException e) when (e.HResult == Errno.WouldBlock && unchanged.Elapsed < _patience)
            {
                var before = progress;
                CacheFolder.Try(() => progress = File.ReadAllText(files.Progress));
                unchanged = progress == before ? unchanged : Stopwatch.StartNew();
                ReadingScope.Report(progress);
                Task.Delay(TimeSpan.FromMilliseconds(100)).GetAwaiter().GetResult();
            }
        }
    }

    private PackedImages? FindPack(CacheFiles files)
    {
        if (CacheEntry.Read(files.Entry) is not { } entry || !IsCurrent(entry))
        {
            return null;
        }

        Pack? pack = null;
        CacheFolder.Try(() => pack = new Pack(files.PathOfPack(entry.Pack)));
        return pack?.Index.Sha256.ToString() == entry.Pack ? new(request, pack.Index, pack, entry.Facts, this) : null;
    }

    /// <param name="fault">Why the cache can't be written. Null if this thread has the lock.</param>
    private PackedImages WritePack(CacheFiles files, string? fault)
    {
        // 1. Make room. The outdated pack saves decoding, so keep it if both fit.
        var old = CacheEntry.Read(files.Entry)?.Pack;
        if (fault is null && CacheFolder.Try(() => RequireRoom(files)) is not null)
        {
            fault = CacheFolder.Try(() => files.DropPack(old)) ?? CacheFolder.Try(() => RequireRoom(files));
        }

        // 2. Read the files. Processes that wait for the lock show the same progress.
        using var shared = new ReadingScope(
            text => CacheFolder.Try(() => File.WriteAllText(files.Progress, text)),
            TimeSpan.FromSeconds(1)
        );
        using var writer = new PackWriter(files, old is null ? null : files.PathOfPack(old), fault);
        var facts = WriteTo(writer);
        var index = writer.Finish(Description);

        // 3. Publish the pack. In this order, a crash never leaves a pack without an entry, which would count as data.
        var entry = new CacheEntry(Title, ReadFingerprint(), $"{index.Sha256}", facts);
        Pack? pack = null;
        writer.Try(() =>
        {
            files.DropPack(old);
            entry.Write(files.Entry);
            File.Move(files.Unfinished, files.PathOfPack(entry.Pack), overwrite: true);
            pack = new Pack(files.PathOfPack(entry.Pack));
        });

        // A built-in data set has no report, and needs no warning: its few files stay in memory.
        var isSlow = pack is null && facts.Report is { Count: > 0 };
        return new(request, pack?.Index ?? index, pack, facts, this)
        {
            Warning = isSlow ? DescribeCost(files, writer.Fault!, Reopen(facts, index), index.Rows.Length) : null,
        };
    }

    /// <summary>Checks that the pack fits, and leaves some room for checkpoints on the same disk.</summary>
    private void RequireRoom(CacheFiles files)
    {
        var written = new FileInfo(files.Unfinished) is { Exists: true } unfinished ? unfinished.Length : 0;
        var free = new DriveInfo(files.Folder).AvailableFreeSpace + written;
        var reserve = DiskRoom.FindReserve(files.Folder);
        if (Bytes + reserve > free)
        {
            throw new IOException(
                $"{CountText.FormatBytes(free)} are free, and {CountText.FormatBytes(reserve)} must stay free"
            );
        }
    }

    private string DescribeCost(CacheFiles files, string fault, Func<int, byte[]> read, int count)
    {
        var timed = Math.Min(count, 8);
        var clock = Stopwatch.StartNew();
        Enumerable.Range(0, timed).ToList().ForEach(sample => read(sample));
        return $"{files.Folder} can't take a pack of {CountText.FormatBytes(Bytes)} ({fault.TrimEnd('.')}), so every step decodes its images again, "
            + $"which limits a device to about {timed / clock.Elapsed.TotalSeconds:N0} images a second; set {CacheFolder.Variable} to a writable folder with enough room";
    }
}
