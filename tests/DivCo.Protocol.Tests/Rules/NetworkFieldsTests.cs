using DivCo.Protocol.V1;
using DivCo.Training.Rules;

namespace DivCo.Protocol.Tests.Rules;

/// <summary>The fields that name the files of a user's own networks.</summary>
public sealed class NetworkFieldsTests
{
    private static readonly string _hash = new('a', 64);

    private static readonly SweepSpec _spec = Specs.Of(
        """{"name": "n", "parameters": {"model.discriminator": {"values": ["b.pt2", "c.pt2"]}}, "trial": {"model": {"generator": "a.pt2"}}}"""
    );

    [Fact]
    public void Fixed_and_searched_networks_are_found_with_their_fields() =>
        Assert.Equal(
            [
                ("trial.model.generator", "a.pt2"),
                ("parameters.model.discriminator.values[0]", "b.pt2"),
                ("parameters.model.discriminator.values[1]", "c.pt2"),
            ],
            NetworkFields.ValuesIn(_spec)
        );

    [Theory]
    [InlineData("a.pt2", "auto", "features", "")]
    [InlineData("auto", "nets/a b.pt2", "perceptual", "")]
    [InlineData("filters", "auto", "", "features")]
    [InlineData("a.pt2", "none", "features", "perceptual")]
    public void An_evaluation_takes_networks_or_words(string features, string perceptual, string network, string wrong)
    {
        var spec = new SweepSpec
        {
            Name = "n",
            Trial = new()
            {
                Evaluation = new() { Features = features, Perceptual = perceptual },
            },
        };
        Assert.Equal(network, NameOf(NetworkFields.ValuesIn(spec).Select(value => value.Field)));
        Assert.Equal(
            wrong,
            NameOf(
                SweepSpecRules
                    .Check(NetworkFields.ReplaceValues(spec, path => UploadName.Join(path, _hash)))
                    .Select(error => error.Field)
            )
        );
        Assert.Equal(wrong, NameOf(SweepSpecRules.Check(spec).Select(error => error.Field)));

        static string NameOf(IEnumerable<string> fields) => fields.SingleOrDefault("").Split('.')[^1];
    }

    [Theory]
    [InlineData(""" "model": {"generator": "g", "discriminator": "d"}""")]
    [InlineData(""" "model": {"generator": "g"}""")]
    public void Own_networks_of_task_unpaired_need_a_step(string trial)
    {
        var spec = Specs.Of($$"""{"name": "n", "trial": {"task": "unpaired", {{trial}} } }""");
        Assert.Mentions($"{Assert.Single(SweepSpecRules.Check(spec))}", "trial.model", "docs/steps.md");
    }

    [Fact]
    public void Another_file_is_another_trial()
    {
        var one = SweepDefaults.Apply(NetworkFields.ReplaceValues(_spec, _ => _hash));
        var other = SweepDefaults.Apply(NetworkFields.ReplaceValues(_spec, _ => new string('b', 64)));
        Assert.Empty(SweepSpecRules.Check(NetworkFields.ReplaceValues(_spec, path => path == "a.pt2" ? _hash : path)));
        Assert.NotEqual(TrialHash.Of(one.Trial), TrialHash.Of(other.Trial));
    }

    [Fact]
    public void Width_and_norm_have_no_meaning_if_users_bring_both_networks()
    {
        var spec = Specs.Of(
            """{"name": "n", "trial": {"model": {"generator": "a.pt2", "discriminator": "b.pt2", "width": 8, "norm": "batch"}}}"""
        );
        Assert.Equal(
            ["trial.model.norm", "trial.model.width"],
            SweepSpecRules.Check(spec).Select(violation => violation.Field).Order()
        );
    }

    [Theory]
    [InlineData("generator.pt2", false)]
    [InlineData("AAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA", false)]
    [InlineData("0123456789abcdef0123456789abcdef0123456789abcdef0123456789abcdef", true)]
    [InlineData("a.pt2@sha256:0123456789abcdef0123456789abcdef0123456789abcdef0123456789abcdef", true)]
    [InlineData("a.pt2@sha256:../0123456789abcdef0123456789abcdef0123456789abcdef0123456789abc", false)]
    public void An_upload_is_distinguished_from_a_path(string value, bool isUpload) =>
        Assert.Equal(isUpload, NetworkFields.IsUpload(value));

    [Fact]
    public void Files_keep_their_names_and_the_folders_that_distinguish_them()
    {
        string[] paths =
        [
            "/nets/resnet.pt2",
            "/nets/wide/unet.pt2",
            "/nets/deep/unet.pt2",
            "/deep/unet.pt2",
            "/nets/net.pt2",
        ];
        Assert.Equal(
            ["resnet.pt2", "wide/unet.pt2", "nets/deep/unet.pt2", "/deep/unet.pt2", "net.pt2"],
            paths.Select(path => NetworkFields.ChooseName(path, paths))
        );
    }
}
