using DivCo.Formats;
using DivCo.Images;

namespace DivCo.Training.Tests.Data;

public sealed class CheckCacheTests
{
    [Fact]
    public void A_damaged_result_is_not_believed()
    {
        var key = $"{Guid.NewGuid()}";
        CheckCache.Write(key, key);
        Assert.Equal(key, CheckCache.Read<string>(key));

        var file = Directory.GetFiles(CacheFolder.Checks).Single(path => File.ReadAllText(path).Contains(key));
        File.WriteAllText(file, File.ReadAllText(file).Replace(key, "other"));
        Assert.Null(CheckCache.Read<string>(key));
    }
}
