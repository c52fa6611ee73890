using DivCo.Api.V1;
using DivCo.Formats;
using DivCo.Sweeps.Settings;

namespace DivCo.Sweeps.Tests.Rules;

/// <summary>The fields that name code or weights.</summary>
public sealed class UploadFieldsTests
{
    private static readonly string _hash = new('a', 64);

    private static readonly SweepSpec _spec = Specs.Of(
        """
        {"name": "n", "parameters": {"evaluation.features": {"values": ["auto", "b.safetensors", "c.py:Net"]}},
         "trial": {"evaluation": {}, "metrics": {"edges": "a.py:Edges", "psnr": "divco.metrics:PSNR"}}}
        """
    );

    [Fact]
    public void Fixed_and_searched_modules_are_found_and_only_the_users_are_code()
    {
        (string, string)[] expected =
        [
            ("parameters.evaluation.features.values[1]", "b.safetensors"),
            ("parameters.evaluation.features.values[2]", "c.py:Net"),
            ("trial.metrics.edges", "a.py:Edges"),
        ];
        Assert.Equal(expected, UploadFields.ValuesIn(_spec));
        Assert.Equal(expected[1..], UploadFields.ListCode(_spec));
    }

    [Theory]
    [InlineData("trial.module")]
    [InlineData("parameters.module.values[0]")]
    [InlineData("trial.metrics.evaluation")]
    public void The_name_of_weights_does_not_hide_code(string field) =>
        Assert.True(UploadFields.IsCode(field, UploadName.Join("a.safetensors", _hash)));

    [Fact]
    public void Each_value_that_decides_a_module_or_a_shape_is_checked_once()
    {
        var sweep = Specs.Of(
            """
            {"name": "n", "method": "random", "parameters": {"metrics.m": {"values": ["a.py:M", "b.py:M"]},
             "model.latent_dim": {"distribution": "int_uniform", "min": 10, "max": 100}, "tau": {"values": [0.1, 0.5]}}}
            """
        );
        Assert.Equal(
            [("a.py:M", 10, 0.1), ("b.py:M", 10, 0.1), ("a.py:M", 100, 0.1)],
            CheckedTrials
                .Select(ResolvedSpec.Of(sweep))
                .Select(trial => (trial.Metrics["m"], trial.Model.LatentDim, trial.Tau))
        );
    }

    [Theory]
    [InlineData("a.safetensors", "auto", "features", "")]
    [InlineData("auto", "nets/a b.py:Net", "perceptual", "")]
    [InlineData("filters", "auto", "", "features")]
    [InlineData("a.safetensors", "none", "features", "perceptual")]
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
        Assert.Equal(network, NameOf(UploadFields.ValuesIn(spec).Select(value => value.Field)));
        Assert.Equal(
            wrong,
            NameOf(
                SweepSpecRules
                    .Check(ResolvedSpec.Of(UploadFields.ReplaceValues(spec, path => UploadName.Join(path, _hash))))
                    .Select(error => error.Field)
            )
        );
        Assert.Equal(wrong, NameOf(SweepSpecRules.Check(ResolvedSpec.Of(spec)).Select(error => error.Field)));

        static string NameOf(IEnumerable<string> fields) => fields.SingleOrDefault("").Split('.')[^1];
    }

    [Fact]
    public void Another_file_is_another_trial()
    {
        var one = ResolvedSpec.Of(UploadFields.ReplaceValues(_spec, _ => _hash)).Complete;
        var other = ResolvedSpec.Of(UploadFields.ReplaceValues(_spec, _ => new string('b', 64))).Complete;
        Assert.NotEqual(TrialHash.Of(one.Trial), TrialHash.Of(other.Trial));
    }

    [Theory]
    [InlineData("generator.safetensors", false)]
    [InlineData("AAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA", false)]
    [InlineData("0123456789abcdef0123456789abcdef0123456789abcdef0123456789abcdef", true)]
    [InlineData("a.safetensors@sha256:0123456789abcdef0123456789abcdef0123456789abcdef0123456789abcdef", true)]
    [InlineData("a.safetensors@sha256:../0123456789abcdef0123456789abcdef0123456789abcdef0123456789abc", false)]
    public void An_upload_is_distinguished_from_a_path(string value, bool isUpload) =>
        Assert.Equal(isUpload, UploadFields.IsUpload(value));

    [Fact]
    public void Files_keep_their_names_and_the_folders_that_distinguish_them()
    {
        string[] paths =
        [
            "/nets/resnet.safetensors",
            "/nets/wide/unet.safetensors",
            "/nets/deep/unet.safetensors",
            "/deep/unet.safetensors",
            "/nets/net.safetensors",
        ];
        Assert.Equal(
            [
                "resnet.safetensors",
                "wide/unet.safetensors",
                "nets/deep/unet.safetensors",
                "/deep/unet.safetensors",
                "net.safetensors",
            ],
            paths.Select(path => UploadFields.ChooseName(path, paths))
        );
    }
}
