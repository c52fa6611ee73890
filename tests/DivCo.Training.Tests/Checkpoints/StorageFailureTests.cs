using DivCo.Engine.Checkpoints;

namespace DivCo.Training.Tests.Checkpoints;

/// <summary>Checkpoints on a real file system that is full or read-only.</summary>
public sealed class StorageFailureTests
{
    [Fact]
    public void A_full_disk_is_reported_leaves_no_files_and_can_recover()
    {
        using var mount = new TemporaryFolder();
        using var disk = SmallDisk.Mount(mount, megabytes: 1);
        var checkpoints = new CheckpointFolder(mount.Path);
        WrittenCheckpoint first = checkpoints.Write(Samples.Snapshot(100), Samples.Facts());

        // Each attempt has one more free page than the last one. So the disk fills up later each time, at a different file of the checkpoint.
        disk.Fill();
        int refusals = 0;
        WrittenCheckpoint? second = null;
        while (second is null && refusals < 20)
        {
            string[] before = Directory.GetFileSystemEntries(mount.Path);
            try
            {
                second = checkpoints.Write(Samples.Snapshot(200, size: 1_500), Samples.Facts());
            }
            catch (CheckpointException refused)
            {
                refusals++;
                Assert.Equal(CheckpointFault.Storage, refused.Fault);
                Assert.Mentions(refused.Message, "step-000200-e8:", "written");
                Assert.Contains("No space left on device", refused.Message, StringComparison.Ordinal);
                Assert.Equal(before, Directory.GetFileSystemEntries(mount.Path));
                using FileStream smaller = File.OpenWrite(disk.Filler);
                smaller.SetLength(smaller.Length - Environment.SystemPageSize);
            }
        }

        // A checkpoint needs at least six pages: two for 6,016 bytes of weights, three for 12,000 bytes of moments, and one for the manifest.
        Assert.InRange(refusals, 5, 8);
        checkpoints.Verify(first.Path, Samples.TrialHash, first.ManifestSha256);
        checkpoints.Verify(second!.Path, Samples.TrialHash, second.ManifestSha256);
    }

    [Fact]
    public void A_read_only_disk_is_reported_for_writing_and_can_be_read()
    {
        using var mount = new TemporaryFolder();
        using var disk = SmallDisk.Mount(mount, megabytes: 1);
        var checkpoints = new CheckpointFolder(mount.Path);
        WrittenCheckpoint first = checkpoints.Write(Samples.Snapshot(100), Samples.Facts());
        disk.MakeReadOnly();
        Assert.Equal(
            CheckpointFault.Storage,
            Assert.Throws<CheckpointException>(() => checkpoints.Write(Samples.Snapshot(200), Samples.Facts())).Fault
        );
        checkpoints.RemoveUnfinished();
        Samples.AssertSame(Samples.Snapshot(100), checkpoints.Load(first.Path, Samples.TrialHash));
        disk.MakeWritable();
        checkpoints.Write(Samples.Snapshot(200), Samples.Facts());
    }

    [Fact]
    public void A_file_in_the_place_of_the_folder_is_reported()
    {
        using var folder = new TemporaryFolder();
        File.WriteAllText(folder.File("taken"), "");
        var checkpoints = new CheckpointFolder(folder.File("taken", "checkpoints"));
        Assert.Equal(
            CheckpointFault.Storage,
            Assert.Throws<CheckpointException>(() => checkpoints.Write(Samples.Snapshot(200), Samples.Facts())).Fault
        );
    }
}
